"""The operator recognizes damaged files in the log of a real server."""

from contextlib import closing
from pathlib import Path

import pytest

from redoubt.persist.replay.errors import FILES_DAMAGED
from redoubt_operator.model.container_failures import has_damaged_files
from redoubt_operator.model.observation import Container, Termination
from testbed.processes import server_process

pytestmark = pytest.mark.process


@pytest.mark.parametrize(
    ("pattern", "options"),
    [
        ("dump.rdb", ()),
        ("*/*.incr.aof", ("--appendonly", "yes")),
        ("nodes.conf", ("--cluster-enabled", "yes")),
    ],
)
def test_zero_bytes_in_a_file_are_reported_as_damage(pattern, options):
    with server_process(*options) as server:
        with closing(server.connect()) as client:
            for number in range(20):
                client.ask("SET", f"key:{number}", number)
            client.ask("SAVE")
            directory = Path(client.ask("CONFIG", "GET", "dir")[1].decode())
        server.terminate()
        [path] = directory.glob(pattern)
        with path.open("r+b") as file:
            file.seek(30)
            file.write(bytes(64))
        with pytest.raises(AssertionError) as refusal:
            server.start()
    log = str(refusal.value)
    assert FILES_DAMAGED in log
    assert has_damaged_files(Container(last_termination=Termination(1, "Error", 0.0, message=log[-2048:])))
