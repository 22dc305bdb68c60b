"""What people hand to the server at its start: arguments, includes, files of distributions and charts.

Values and refusals are those that redis-server 7.0.15 shows for the same words.
"""

from __future__ import annotations

import fnmatch
import os
from pathlib import Path

import pytest

from redoubt.config import file as config_file
from redoubt.config.config import Config
from redoubt.config.file import BAD_DIRECTIVE, FatalConfigError
from redoubt.resp.replies import OK
from testbed.processes import server_process

FILES = Path(__file__).parent / "files"


def loaded(*arguments: str, **files: str) -> Config:
    """A configuration read from these arguments; `files` by path, with _ for / and without `.conf`."""
    by_path = {f"{name.replace('_', '/')}.conf": text for name, text in files.items()}

    def read_text(path: str) -> str:
        path = path.replace("/./", "/").removeprefix("./")
        if path not in by_path:
            raise FileNotFoundError(2, "No such file or directory")
        return by_path[path]

    config = Config(read_text, lambda pattern: sorted(fnmatch.filter(by_path, pattern)))
    config_file.load(config, list(arguments))
    return config


def fatal(*arguments: str, **files: str) -> str:
    with pytest.raises(FatalConfigError) as error:
        loaded(*arguments, **files)
    return error.value.text.partition(">>> ")[2] or error.value.text


@pytest.mark.parametrize(
    ("words", "values"),
    [
        (["--appendonly no", "--maxmemory 1gb"], {"appendonly": "no", "maxmemory": "1073741824"}),
        (
            ["--appendonly yes", "--maxmemory-policy volatile-ttl"],
            {"appendonly": "yes", "maxmemory-policy": "volatile-ttl"},
        ),
        (["--save"], {"save": ""}),
        (["--save", "--maxmemory", "5"], {"save": "", "maxmemory": "5"}),
        (["--save", "", "--appendonly", "no"], {"save": "", "appendonly": "no"}),
        (["--save", "60", "5"], {"save": "60 5"}),
        (["--save", "60 5", "--save", "70 6"], {"save": "60 5 70 6"}),
        (["--save '70 6'"], {"save": "70 6"}),
        (["--requirepass", "--x"], {"requirepass": "--x"}),
        (["--requirepass", "", "--hz", "7"], {"requirepass": "", "hz": "7"}),
        (["--maxmemory  ", "6"], {"maxmemory": "6"}),
        (["--bind 127.0.0.1 -::1"], {"bind": "127.0.0.1 -::1"}),
        (["--bind", "127.0.0.1 -::1"], {"bind": "127.0.0.1 -::1"}),
        (["--logfile", "a b"], {"logfile": "a b"}),
        (["--oom-score-adj-values", "1 2 3"], {"oom-score-adj-values": "1 2 3"}),
        (["--replicaof", "no one"], {"replicaof": ""}),
        (["--MAXMEMORY", "1", "--maxmemory", "2"], {"maxmemory": "2"}),
        (["--maxmemory", ""], {"maxmemory": "0"}),
        (["", "--maxmemory", "5"], {"maxmemory": "5"}),
        ([""], {"save": "3600 1 300 100 60 10000"}),
        (["--"], {"port": "6379"}),
    ],
)
def test_arguments_are_read_as_charts_and_compose_files_write_them(
    words: list[str], values: dict[str, str]
) -> None:
    config = loaded(*words)
    assert {name: config.show(name) for name in values} == values


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (["--maxmemory"], "'maxmemory'\nwrong number of arguments"),
        (["--maxmemory", "--hz", "5"], '\'maxmemory "--hz" "5"\'\nwrong number of arguments'),
        (["--maxmemory", "5", ""], '\'maxmemory "5" ""\'\nwrong number of arguments'),
        (["--maxmemory 5", "6"], "'maxmemory 5 \"6\"'\nwrong number of arguments"),
        (["--save", "", "60 5"], '\'save "" "60 5"\'\nInvalid save parameters'),
        (["--requirepass", "--x", "--y"], f"'y'\n{BAD_DIRECTIVE}"),
        (["-x"], f"'-x'\n{BAD_DIRECTIVE}"),
        (["--logfile a b"], "'logfile a b'\nwrong number of arguments"),
    ],
)
def test_arguments_that_redis_refuses_are_refused(words: list[str], text: str) -> None:
    assert fatal(*words) == text


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (["--sentinel"], "Use redis-sentinel or valkey-sentinel to monitor Redoubt"),
        (["a.conf", "--sentinel"], "Use redis-sentinel or valkey-sentinel to monitor Redoubt"),
        (["s.conf"], "Use redis-sentinel or valkey-sentinel to monitor Redoubt"),
        (["--check-system"], "not supported. Redoubt logs warnings about system settings at startup"),
        (["--test-memory", "4096"], "not supported. Use memtester"),
        (["--loadmodule", "/x.so"], "search and vector sets built in. Remove the loadmodule line"),
        (["--reported-redis-version", "8.2"], "argument must be a version such as 7.2.4"),
        (["--cluster-announce-client-tls-port", "1"], "advertises the same address to clients and nodes"),
    ],
)
def test_an_unsupported_configuration_is_refused_with_a_remedy(words: list[str], text: str) -> None:
    assert text in fatal(*words, a="port 1", s="sentinel monitor a 127.0.0.1 6379 2")


def test_standard_input_comes_behind_the_file_and_before_the_arguments() -> None:
    texts = {"a.conf": "maxmemory 1\nhz 7", "-": "maxmemory 2\nhz 8\ntimeout 3"}
    for words in (["a.conf", "--hz", "9", "-"], ["-", "--hz", "9"]):
        config = Config(texts.__getitem__)
        config_file.load(config, words)
        assert (config.maxmemory, config.hz, config.timeout) == (2, 9, 3)


def test_included_names_may_have_wildcards_and_follow_dir() -> None:
    files = {"b": "maxmemory 8", "sub_b": "maxmemory 7", "c_1": "hz 1", "c_2": "hz 2"}
    assert loaded("a.conf", a="include b.conf\ndir sub", **files).maxmemory == 8
    assert loaded("a.conf", a="dir ./sub\ninclude b.conf", **files).maxmemory == 7
    assert loaded("a.conf", a="include c/*.conf\ninclude none/*.conf", **files).hz == 2
    assert loaded("c/*.conf", **files).hz == 2
    assert loaded("--include", "b.conf", "--include c/1.conf", **files).maxmemory == 8
    assert fatal("a.conf", a="include b.conf c.conf") == f"'include b.conf c.conf'\n{BAD_DIRECTIVE}"
    missing = "Fatal error, can't open config file 'x.conf': No such file or directory"
    assert fatal("a.conf", a="include x.conf") == missing


def test_a_mistake_in_an_included_file_names_the_file() -> None:
    with pytest.raises(FatalConfigError, match=r"file 'b.conf', at line 2\n>>> 'nosuch 1'"):
        loaded("a.conf", a="\n\n\ninclude b.conf", b="hz 1\nnosuch 1")


def test_names_without_a_meaning_since_long_ago_are_skipped() -> None:
    text = "list-max-ziplist-entries 5\nlist-max-ziplist-value 6\nlua-replicate-commands yes\n"
    assert loaded("a.conf", a=text).show("list-max-listpack-size") == "-2"
    assert fatal("a.conf", a="list-max-ziplist-entries") == f"'list-max-ziplist-entries'\n{BAD_DIRECTIVE}"


def test_an_empty_save_line_clears_earlier_save_points() -> None:
    assert loaded("a.conf", a='save 5 6\nsave ""\nsave 7 8').show("save") == "7 8"
    assert loaded("a.conf", "--save", "7 8", a="save 5 6").show("save") == "5 6 7 8"
    assert loaded("a.conf", a='save "5 6"').show("save") == "5 6"


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("debian-12.conf", {"dir": "/var/lib/redis", "logfile": "/var/log/redis/redis-server.log"}),
        ("redis-7.0.conf", {"pidfile": "/var/run/redis_6379.pid", "oom-score-adj-values": "0 200 800"}),
        ("redis-8.0.conf", {"set-max-listpack-entries": "128", "locale-collate": ""}),
        ("redis-8.8.conf", {"array-slice-size": "4096", "array-sparse-kmax": "10"}),
        ("valkey-9.conf", {"lazyfree-lazy-expire": "yes", "slowlog-log-slower-than": "10000"}),
    ],
)
def test_files_of_distributions_are_read(name: str, values: dict[str, str]) -> None:
    config = Config(lambda path: (FILES / path).read_text())
    config_file.load(config, [name, "--supervised", "systemd", "--daemonize", "no"])
    values["supervised"] = "systemd"
    assert {name: config.show(name) for name in values} == values


@pytest.mark.process
def test_a_server_starts_as_charts_and_compose_files_start_it(tmp_path: Path) -> None:
    path = tmp_path / "a.sock"
    words = ["--include", str(FILES / "chart-common.conf"), "--include", str(FILES / "chart-master.conf")]
    words += ["--dir", str(tmp_path), "--loglevel warning", "--save", "--requirepass", "--secret--"]
    words += ["--unixsocket", str(path), "--unixsocketperm", "770", "--unixsocketgroup", str(os.getgid())]
    with server_process(*words) as server:
        client = server.connect()
        assert client.ask("AUTH", "--secret--") == OK
        assert client.ask("CONFIG", "GET", "appendonly", "save")[1::2] == [b"", b"yes"]
        assert str(client.ask("FLUSHALL")).startswith("ErrorReply(b\"ERR unknown command 'FLUSHALL'")
        assert (path.stat().st_mode & 0o777, path.stat().st_gid) == (0o770, os.getgid())


def test_files_and_arguments_of_charts_are_read() -> None:
    config = Config(lambda path: (FILES / path).read_text())
    words = "--port 6379 --requirepass secret --masterauth secret --include chart-common.conf"
    arguments = [*words.split(), "--include", "chart-master.conf", "--maxclients 500"]
    config_file.load(config, arguments, ["get", "flushall", "flushdb"])
    assert (config.appendonly, config.save, config.dir, config.maxmemory) == ("yes", [], "/data", 256 << 20)
    assert (config.requirepass, config.maxclients) == ("secret", 500)
    assert config.command_names == {"get": "get"}


@pytest.mark.process
def test_a_server_starts_with_stock_directives_and_a_latin1_comment(tmp_path: Path) -> None:
    path = tmp_path / "redis.conf"
    own_lines = "# Gr\u00f6\u00dfe des Caches\nmaxmemory 48mb\n".encode("latin-1")
    path.write_bytes((FILES / "stock-defaults.conf").read_bytes() + own_lines)
    with server_process(config=str(path)) as server:
        assert server.connect().ask("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"%d" % (48 << 20)]
