"""The modes beside redis-cli: the same lines on the same server, ours and redis-server."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.cli.modes.key_analysis import share
from redoubt.cli.modes.latency_distribution import LIMITS_US, SIGNS, row
from redoubt.cli.modes.stat import human_size, line
from redoubt.resp.replies import encode_command
from testbed.processes import PROCESS_TIMEOUT_S, ServerProcess, environment, redis_process, server_process
from tests.redoubt.cli.programs import OURS, THEIRS, canned_server, run

pytestmark = [pytest.mark.process, pytest.mark.differential]


@pytest.fixture(scope="module", params=["redoubt", "redis"])
def server(request: pytest.FixtureRequest) -> Iterator[ServerProcess]:
    start = server_process if request.param == "redoubt" else redis_process
    with start("--maxmemory-policy", "allkeys-lfu", "--repl-diskless-sync-delay", "0") as process:
        link = process.connect()
        for number in range(40):
            link.ask("SET", f"key:{number}", "x" * number)
        for size in range(1, 4):
            names = [str(number) for number in range(size)]
            link.ask("RPUSH", f"list{size}", *names)
            link.ask("SADD", f"set{size}", *names)
            link.ask("HSET", f"hash{size}", *names, *names)
            link.ask("ZADD", f"zset{size}", *[word for name in names for word in (name, name)])
            link.ask("XADD", f"stream{size}", "*", "a", "1")
        link.ask("SET", 'odd "name"\n', "é")
        for _ in range(200):
            link.ask("GET", "key:7")
        yield process


def both(server: ServerProcess, words: str, stdin: bytes = b"") -> list[tuple[bytes, bytes, int]]:
    """Run both programs with the same words."""
    return [run(program, ["-p", str(server.port), *words.split()], stdin) for program in (OURS, THEIRS)]


@pytest.mark.parametrize(
    "words", ["--scan", "--no-raw --scan", "--scan --pattern *:1*", '--scan --quoted-pattern "*\\x31"']
)
def test_scan_lists_the_keys(server: ServerProcess, words: str) -> None:
    found, expected = both(server, words)
    assert found == expected


@pytest.mark.parametrize("words", ["--bigkeys", "--memkeys", "--memkeys-samples 2", "--bigkeys --pattern *1"])
def test_surveys_of_sizes_read_the_same(server: ServerProcess, words: str) -> None:
    # How far one is when a record is found depends on the size of the rounds.
    found, expected = ((re.sub(rb"(?m)^\[.*?%\]", b"", each[0]), *each[1:]) for each in both(server, words))
    assert found == expected


def test_hot_keys_are_found(server: ServerProcess) -> None:
    found, _, code = run(OURS, ["-p", str(server.port), "--hotkeys"])
    summary = found.partition(b"-------- summary -------\n\n")[2].splitlines()
    assert code == 0
    assert re.fullmatch(rb"Sampled \d+ keys in the keyspace!", summary[0])
    assert re.fullmatch(rb'hot key found with counter: \d+\tkeyname: "key:7"', summary[1])


@pytest.mark.parametrize("option", ["--rdb", "--functions-rdb"])
def test_a_snapshot_is_a_file_that_redis_can_check(
    server: ServerProcess, tmp_path: Path, option: str
) -> None:
    outputs = both(server, f"{option} {tmp_path}/dump.rdb")
    told, told_by_theirs = (re.sub(rb"\d+ bytes", b"n bytes", stderr) for _, stderr, _ in outputs)
    assert told == told_by_theirs
    if outputs[1][2]:  # a server that cannot send its functions alone refuses both
        assert outputs[0][2] == 1
        return
    assert run(OURS, ["-p", str(server.port), option, f"{tmp_path}/dump.rdb"])[2] == 0
    subprocess.run(["redis-check-rdb", f"{tmp_path}/dump.rdb"], check=True, capture_output=True)
    assert [path.name for path in tmp_path.iterdir()] == ["dump.rdb"]
    assert run(OURS, ["-p", str(server.port), option, "-"])[0].startswith(b"REDIS00")


def test_a_replica_shows_the_commands(server: ServerProcess) -> None:
    words = ["timeout", str(PROCESS_TIMEOUT_S), *OURS, "-p", str(server.port), "--replica"]
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment()
    ) as process:
        assert process.stdout and process.stderr
        while (told := process.stderr.readline()) and b"Logging commands" not in told:
            pass
        server.connect().ask("SET", "seen", 'a"b')
        while (shown := process.stdout.readline()) and b"seen" not in shown:
            pass
        process.terminate()
    assert shown.lower() == b'"set","seen","a\\"b"\n'


def test_a_pipe_is_sent_and_counted(server: ServerProcess) -> None:
    protocol = b"*3\r\n$3\r\nSET\r\n$1\r\np\r\n$2\r\nab\r\n" * 30_000
    for stdin in (b"SET p 1\nNOSUCH\nINCR p", b"SET p 1\r\nINCR p\r\n", b"", protocol):
        found, expected = both(server, "--pipe", stdin)
        assert found == expected


def test_redis_cli_pipes_inline_and_resp_commands_and_counts_the_errors(server: ServerProcess) -> None:
    resp = encode_command([b"SET", b"piped:1", "\u00fc".encode()])
    stdin = resp + b'LPUSH piped:1 x\r\nNOSUCH\r\nSET piped:2 "two words"\r\n'
    output = run(THEIRS, ["-p", str(server.port), "--pipe"], stdin)[0]
    assert output.splitlines()[-1] == b"errors: 2, replies: 4"
    assert server.connect().ask("MGET", "piped:1", "piped:2") == ["\u00fc".encode(), b"two words"]


def test_stat_columns_match_redis_cli(server: ServerProcess) -> None:
    shown = []
    for program in (OURS, THEIRS):
        words = ["stdbuf", "-oL", *program, "-p", str(server.port), "--stat", "-i", "0.05"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, env=environment()) as process:
            assert process.stdout
            shown.append([process.stdout.readline().decode() for _ in range(4)])
            process.kill()
    assert shown[0][:2] == shown[1][:2]
    columns = [[match.start() for match in re.finditer(r"(?<=\s)[^\s(]", row[3])] for row in shown]
    assert columns[0] == columns[1]


def test_latency_in_a_pipe_is_one_line(server: ServerProcess) -> None:
    for words, form in (
        ("--latency -i 0.1", rb"\d+ \d+ \d+\.\d\d \d+\n"),
        ("--csv --latency -i 0.1", rb"\d+,\d+,\d+\.\d\d,\d+\n"),
    ):
        found, expected = both(server, words)
        assert re.fullmatch(form, found[0]) and re.fullmatch(form, expected[0])


def test_the_latency_of_the_machine_is_measured() -> None:
    found = run(OURS, ["--intrinsic-latency", "1"])[0]
    assert re.search(rb"Max latency so far: \d+ microseconds\.\n\n\d+ total runs \(avg latency: ", found)


@pytest.mark.parametrize("words", ["--scan", "--bigkeys", "--hotkeys", "--stat"])
def test_a_refusal_ends_a_mode_as_in_redis_cli(words: str) -> None:
    with canned_server([b"-NOAUTH Authentication required.\r\n"]) as port:
        arguments = ["-p", str(port), words]
        assert run(OURS, arguments) == run(THEIRS, arguments)


def test_a_server_that_goes_away_ends_a_mode(tmp_path: Path) -> None:
    with canned_server([b"+OK\r\n", b"+OK\r\n", b"$100\r\nREDIS0011"]) as port:
        found = run(OURS, ["-p", str(port), "--rdb", f"{tmp_path}/x.rdb"])
        assert found[1].endswith(b"Error: Server closed the connection\n") and found[2] == 1
    assert list(tmp_path.iterdir()) == []
    with canned_server([b"*2\r\n$1\r\n5\r\n*0\r\n"]) as port:
        assert run(OURS, ["-p", str(port), "--scan"])[2] == 1
    with canned_server([b"+OK\r\n"]) as port:
        assert run(OURS, ["-p", str(port), "--pipe"], b"PING\n" * 50_000)[2] == 1


def test_pipe_mode_times_out_without_replies() -> None:
    with canned_server([b""] * 100) as port:
        found = run(OURS, ["-p", str(port), "--pipe", "--pipe-timeout", "0.5"], b"PING\n")
    assert found[1:] == (b"No replies for 0.5 seconds: exiting.\n", 1)


def test_the_latency_spectrum_colors_each_bucket_by_its_share() -> None:
    assert len(SIGNS) == len(LIMITS_US) + 1
    counts = [0] * len(SIGNS)
    counts[1], counts[2] = 999, 1
    assert row(counts).startswith("\x1b[38;5;0m\x1b[48;5;0m.\x1b[48;5;196m-\x1b[48;5;233m*\x1b[48;5;0m#")


def test_the_latency_spectrum_matches_redis_cli(server: ServerProcess) -> None:
    shown = []
    for program in (OURS, THEIRS):
        words = ["stdbuf", "-oL", *program, "-p", str(server.port), "--latency-dist", "-i", "0.1"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, env=environment()) as process:
            assert process.stdout
            lines = [process.stdout.readline() for _ in range(9)]
            process.kill()
        shown.append([*lines[:8], re.sub(rb"48;5;\d+", b"48;5;n", lines[8])])
    assert shown[0] == shown[1]


def test_percentages_and_sizes_are_written_as_in_c() -> None:
    assert [share(1, 3), share(0, 0), share(5, 5)] == ["33.33%", "00.00%", "100.00%"]
    assert [human_size(size) for size in (10, 2048, 3 << 20, 5 << 30)] == ["10B", "2.00K", "3.00M", "5.00G"]
    fields = {"db0": "keys=2,expires=0", "db1": "keys=3,expires=0", "rdb_bgsave_in_progress": "1"}
    assert line(fields, 0).startswith("5          0B") and line(fields, 0).endswith("SAVE")
