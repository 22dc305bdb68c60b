"""redoubt-cli beside redis-cli: commands, options, errors and exit codes, on our server."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.cli.mode_table import MODES
from redoubt.cli.options import OPTIONS, OutputFormat, UsageError, parse
from testbed.ports import free_port
from testbed.processes import (
    PROCESS_TIMEOUT_S,
    ROOT,
    ServerProcess,
    environment,
    redis_process,
    server_process,
)
from tests.redoubt.authority import Authority
from tests.redoubt.cli.programs import OURS, THEIRS, canned_server, run

CALLS = [
    ["PING"],
    ["SET", "k", 'a"b\\c\n\x01é'],
    ["GET", "k"],
    ["GET", "nokey"],
    ["STRLEN", "k"],
    ["INCR", "k"],
    ["NOSUCH"],
    ["MSET", *[word for number in range(12) for word in (f"key:{number}", str(number))]],
    ["MGET", *[f"key:{number}" for number in range(12)], "nokey"],
    ["CONFIG", "GET", "maxm*"],
    ["CONFIG", "GET", "nosuch"],
    ["COMMAND", "INFO", "get"],
    ["COMMAND", "GETKEYSANDFLAGS", "mset", "a", "1", "b", "2"],
    ["DEBUG", "PROTOCOL", "set"],
    ["DEBUG", "PROTOCOL", "map"],
    ["DEBUG", "PROTOCOL", "double"],
]

# Options and standard input whose outputs and exit codes are the same, each after the other.
LINES = [
    ("-e NOSUCH", b""),
    ("-r 3 -i 0.01 INCR counter", b""),
    ("-r 0 PING", b""),
    ("-x SET fromstdin", b"one\ntwo\n"),
    ("GET fromstdin", b""),
    ("-X tag SET tag value", b"name"),
    ("-X other SET tag value", b"name"),
    ("-x -X tag SET a", b""),
    ("-2 -3 PING", b""),
    ("-c -s /tmp/x PING", b""),
    ("--nosuch", b""),
    ("PING -h", b""),
    ("-n 99 PING", b""),
    ("-n 3 SET indb3 1", b""),
    ("-a wrong PING", b""),
    ("--no-auth-warning --user nobody -a wrong PING", b""),
    ("-u http://x PING", b""),
    ('--quoted-input ECHO "\\x41"', b""),
    ('--quoted-input ECHO "\\x41', b""),
    ('--quoted-pattern "x --scan', b""),
    ("--eval {directory}/script.lua k1 k2 , a1", b""),
    ("--eval {directory}/nosuch.lua", b""),
    ("--eval", b""),
    ("-s {directory}/nosuch PING", b""),
    ("", b'SET piped "a b"\n\nGET piped\n"\n2 INCR counter\nSELECT 3\nGET indb3\nNOSUCH\nquit\nPING\n'),
]


@pytest.fixture(scope="module")
def server() -> Iterator[ServerProcess]:
    with server_process("--enable-debug-command", "yes") as process:
        yield process


@pytest.mark.differential
@pytest.mark.process
@pytest.mark.parametrize("options", [["--no-raw"], ["--no-raw", "-3"], ["--raw"]], ids=" ".join)
def test_replies_are_shown_as_by_redis_cli(server: ServerProcess, options: list[str]) -> None:
    place = ["-p", str(server.port), *options]
    for words in CALLS:
        assert run(OURS, [*place, *words]) == run(THEIRS, [*place, *words]), words


@pytest.mark.differential
@pytest.mark.process
def test_options_errors_and_exit_codes_match_redis_cli(server: ServerProcess, tmp_path: Path) -> None:
    (tmp_path / "script.lua").write_text("return {KEYS[1], KEYS[2], ARGV[1]}")
    for line, stdin in LINES:
        words = ["-p", str(server.port), *line.format(directory=tmp_path).split(" ")]
        results = []
        for program in (THEIRS, OURS):
            server.connect().ask("FLUSHALL")
            results.append(run(program, [word for word in words if word], stdin))
        assert results[1] == results[0], line


@pytest.mark.process
def test_an_error_is_an_exit_code_only_with_e_and_a_lost_connection_always(server: ServerProcess) -> None:
    place = ["-p", str(server.port)]
    assert run(OURS, [*place, "PING"]) == (b"PONG\n", b"", 0)
    assert run(OURS, [*place, "NOSUCH"])[2] == 0
    assert run(OURS, [*place, "-e", "NOSUCH"])[::2] == (b"", 1)
    assert run(OURS, [*place, "-e"], b"NOSUCH\nPING\n")[2] == 1
    silent = free_port()
    refused = b"Could not connect to Redis at 127.0.0.1:%d: Connection refused\n" % silent
    assert run(OURS, ["-p", str(silent), "PING"]) == (b"", refused, 1)
    assert run(OURS, ["-p", str(silent)], b"PING\n") == (b"", refused, 1)
    unknown = b"Could not connect to Redis at a..b:6379: Name or service not known\n"
    assert run(OURS, ["-h", "a..b", "PING"]) == (b"", unknown, 1)
    with canned_server([b"*2\r\n+a\r\n"]) as port:
        assert run(OURS, ["-p", str(port), "GET", "a"]) == (b"", b"Error: Server closed the connection\n", 1)


@pytest.mark.process
def test_client_reply_does_not_make_it_wait(server: ServerProcess) -> None:
    lines = b"CLIENT REPLY SKIP\nSET a 1\nGET a\nCLIENT REPLY OFF\nSET a 2\nGET a\nCLIENT REPLY ON\nGET a\n"
    assert run(OURS, ["-p", str(server.port)], lines) == (b"1\nOK\n2\n", b"", 0)


@pytest.mark.process
def test_a_reconnect_keeps_the_selected_database(server: ServerProcess) -> None:
    to_server = ["-p", str(server.port)]
    with subprocess.Popen(
        [*OURS, *to_server], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment()
    ) as program:
        assert program.stdin and program.stdout
        program.stdin.write(b"SELECT 5\nSET here 1\n")
        program.stdin.flush()
        assert program.stdout.readline() + program.stdout.readline() == b"OK\nOK\n"
        assert run(OURS, [*to_server, "CLIENT", "KILL", "TYPE", "normal"]) == (b"1\n", b"", 0)
        # Whoever is answered now comes after the end of the connection.
        assert run(OURS, [*to_server, "PING"])[0] == b"PONG\n"
        assert program.communicate(b"GET here\n", timeout=PROCESS_TIMEOUT_S)[0] == b"1\n"
    assert program.returncode == 0


@pytest.mark.process
def test_commands_after_a_disconnect_in_multi_are_not_retried(server: ServerProcess) -> None:
    with canned_server([b"+OK\r\n"]) as port:
        said, error, code = run(OURS, ["-p", str(port)], b"MULTI\nDEL precious\n")
    assert (said, code) == (b"OK\n", 1)
    # Which of them depends on whether the second command was on its way when the server closed.
    assert error in (b"Error: Server closed the connection\n", b"Error: Connection reset by peer\n")


@pytest.mark.process
def test_a_password_in_a_uri_is_never_sent_as_a_user_name() -> None:
    with server_process("--requirepass", "s3cret") as process:

        def ask(word: str, variable: str, *words: str) -> tuple[bytes, bytes, int]:
            uri = f"redis://{word}@127.0.0.1:{process.port}"
            return run(OURS, ["-u", uri, *words], extra={"REDISCLI_AUTH": variable})

        for variable in ("s3cret", "of another server"):
            assert ask("s3cret", variable, "ACL", "WHOAMI") == (b"default\n", b"", 0)
        assert ask("s3cret", "s3cret", "ACL", "LOG")[0].strip() == b""

        ask("s3cret", "s3cret", "ACL", "SETUSER", "bob", "on", ">of bob", "+@all")
        assert ask("bob", "of bob", "ACL", "WHOAMI") == (b"bob\n", b"", 0), "the login of released versions"
        assert b"WRONGPASS" in ask("outdated", "outdated", "PING")[1]
        assert b"outdated" not in ask("s3cret", "s3cret", "ACL", "LOG")[0]


@pytest.mark.process
def test_the_cli_connects_by_unix_socket_and_by_uri(tmp_path: Path) -> None:
    path = f"{tmp_path}/redoubt.sock"
    with server_process("--unixsocket", path, "--requirepass", "pä ss") as process:
        assert run(OURS, ["-s", path, "PING"], extra={"REDISCLI_AUTH": "pä ss"}) == (b"PONG\n", b"", 0)
        uri = f"redis://default:p%C3%A4%20ss@localhost:{process.port}/4"
        found, warning, code = run(OURS, ["-u", uri, "CLIENT", "INFO"])
        assert b" db=4 " in found and b"may not be safe" in warning and code == 0
        assert run(OURS, ["-s", path, "PING"])[0] == b"NOAUTH Authentication required.\n\n"


@pytest.mark.process
@pytest.mark.differential
def test_tls_connections_behave_as_in_redis_cli(ca: Authority) -> None:
    port = str(free_port())
    with redis_process("--tls-port", port, *ca.directives()):
        known = ["-p", port, *ca.cli_words()]
        for program in (OURS, THEIRS):
            assert run(program, [*known, "-r", "2", "PING"]) == (b"PONG\nPONG\n", b"", 0)
            assert run(program, [*known, "--pipe"], b"SET a b\n" * 20_000)[2] == 0
            assert run(program, [*known, "BLPOP", "nothing", "1.2"]) == (b"\n", b"", 0)
            assert run(program, ["-p", port, "--tls", "PING"])[2] == 1  # nobody vouches for the server
        assert run(OURS, [*known, "--sni", "localhost", "PING"])[2] == 0
        assert run(OURS, [*known, "--sni", "elsewhere", "PING"])[2] == 1


def test_a_command_may_have_words_that_look_like_options() -> None:
    options = parse(["-p", "7000", "-3", "--json", "ZADD", "z", "-1", "-p"])
    assert (options.port, options.protocol, options.output_format) == (7000, 3, OutputFormat.JSON)
    assert options.words == ["ZADD", "z", "-1", "-p"]


@pytest.mark.parametrize(
    ("line", "variable", "login"),
    [
        ("-u redis://p%40ss@h", "", ("", "p@ss")),
        ("--user bob -u redis://word@h", "", ("bob", "word")),
        ("-u redis://word@h --user bob", "", ("bob", "word")),
        ("-u redis://word@h -a secret", "", ("word", "secret")),
        ("-a secret -u redis://word@h", "", ("word", "secret")),
        ("-u redis://word@h", "secret", ("", "word")),
        ("-u redis://word@h --askpass", "", ("word", "")),
        ("-u redis://word:@h", "", ("word", "")),
        ("-u redis://:secret@h", "", ("", "secret")),
        ("-u redis://bob:a/b?c#d[e:f@h:7000/2", "", ("bob", "a/b?c#d[e:f")),
    ],
)
def test_a_single_word_in_a_uri_is_the_password_unless_there_is_another(
    monkeypatch: pytest.MonkeyPatch, line: str, variable: str, login: tuple[str, str]
) -> None:
    monkeypatch.setenv("REDISCLI_AUTH", variable)
    options = parse(line.split())
    assert (options.user, options.password) == login
    assert options.is_password_given or variable or options.asks_password


def test_a_value_that_cannot_be_read_is_refused() -> None:
    for arguments in (["-p", "x"], ["-p", "70000"], ["-n", "x"], ["-i", "x"], ["-u", "redis://h:x"]):
        with pytest.raises(UsageError, match="Invalid"):
            parse(arguments)


@pytest.mark.parametrize("uri", ["redis://bob:secret", "redis://h/secret", "redis://[secret", "redis"])
def test_the_error_for_a_uri_quotes_none_of_it(uri: str) -> None:
    with pytest.raises(UsageError, match="Invalid URI") as refused:
        parse(["-u", uri])
    assert "secret" not in str(refused.value)


def test_every_option_is_in_the_documentation() -> None:
    page = (ROOT / "docs" / "reference/cli.md").read_text()
    names = [option.name for option in OPTIONS]
    for mode in MODES:
        names += [mode.name, *[option.name for option in mode.options]]
    assert [name for name in names if f"`{name}" not in page] == []
