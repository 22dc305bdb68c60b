"""MONITOR and the slow log hide a password, even if another argument spells its keyword."""

import pytest

from redoubt.cli.prompt.history import append_history, is_secret
from redoubt.clients.monitors import monitor_line
from redoubt.config.directives.table import DIRECTIVES
from redoubt.config.kinds import Secret
from redoubt.statistics.slowlog import redacted
from tests.redoubt.harness import Harness


@pytest.mark.parametrize(
    "command",
    [
        b"HELLO 2 SETNAME auth AUTH user hunter2",
        b"HELLO 2 AUTH user hunter2 SETNAME auth",
        b"MIGRATE auth 6379 key 0 1000 AUTH hunter2",
        b"MIGRATE host 6379 auth 0 1000 AUTH2 user hunter2",
        b"MIGRATE host 6379  0 1000 AUTH hunter2 KEYS auth other",
    ],
)
def test_an_argument_named_auth_reveals_no_password(command):
    argv = command.split(b" ")
    line = monitor_line(0, Harness().connect().session, argv[0].decode().lower(), argv)
    for shown in (b" ".join(redacted(argv)), line):
        assert argv[0] in shown and b"(redacted)" in shown and b"hunter2" not in shown


@pytest.mark.parametrize("name", [name for name, row in DIRECTIVES.items() if isinstance(row.kind, Secret)])
def test_no_secret_directive_reaches_the_slow_log_or_the_history(name):
    argv = [b"CONFIG", b"SET", b"hz", b"20", name.encode(), b"hunter2"]
    assert redacted(argv) == [*argv[:-1], b"(redacted)"]
    assert is_secret(argv) and not is_secret(argv[:4])


def test_the_history_omits_a_password_with_unbalanced_quotes(tmp_path):
    for line in ('AUTH "hunter2', 'GET "key'):
        append_history(tmp_path / "history", line)
    assert (tmp_path / "history").read_text() == 'GET "key\n'
