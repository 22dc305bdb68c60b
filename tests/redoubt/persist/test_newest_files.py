"""A start loads the newest data, for every order of persistence modes, and overwrites no newer file.

Each process of a history starts in one mode, writes, may change its mode, and ends. The checks load each kind
of file alone to learn what it holds, so they do not depend on the positions that the server compares.
"""

from __future__ import annotations

from itertools import product

import pytest

from redoubt.interfaces import Effect, RemoveFile, SaveFile, WriteFile
from redoubt.resp.replies import OK
from testbed.preloaded import server_process
from testbed.process_cluster import ask
from tests.redoubt.harness import START_MS, Harness

Files = dict[str, bytes]

MODES = {"none": ("no", ""), "rdb": ("no", "3600 1"), "aof": ("yes", "3600 1")}
ENDINGS = ("crash", "save and crash", "shutdown")
MANAGED = ("--cluster-enabled", "yes", "--await-role", "yes")
DUMP, AOF = "/data/dump.rdb", "/data/appendonlydir/"


class Process(Harness):
    """One start on a disk."""

    def __init__(self, files: Files, mode: str, is_managed: bool, number: int) -> None:
        appendonly, save = MODES[mode]
        self.disks: list[Files] = []  # What a crash would have left after each replaced or removed file.
        words = (
            "--appendonly",
            appendonly,
            "--save",
            *(save.split() or [""]),
            *(MANAGED if is_managed else ()),
        )
        super().__init__(*words, files=files, seed=number, start_ms=START_MS + 10_000 * number)
        assert self.exit_code is None
        self.client = self.connect()
        if is_managed:
            self._become_master()

    def fulfil(self, effect: Effect) -> None:
        super().fulfil(effect)
        if isinstance(effect, SaveFile | RemoveFile):
            self.disks.append(dict(self.files))

    def _become_master(self) -> None:
        self.advance(100)
        myself = self.node.state.cluster.topology.myself
        assert self.client.ask("REDOUBT", "ROLE", "MASTER", myself.config_epoch, 1) == OK
        if not myself.slots:
            assert self.client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16_383) == OK
        self.advance(2_500)

    def write(self, version: int) -> None:
        assert self.client.ask("SET", "version", version) == OK
        assert self.client.ask("APPEND", "history", f"{version},")
        self.advance(100)

    def change(self, mode: str) -> None:
        appendonly, save = MODES[mode]
        assert self.client.ask("CONFIG", "SET", "appendonly", appendonly, "save", save) == OK
        self.advance(500)

    def end(self, ending: str) -> None:
        if ending == "shutdown":
            self.client.send(b"SHUTDOWN\r\n")
            self.advance(1_000)
            assert self.exit_code == 0
        elif ending == "save and crash":
            assert self.client.ask("SAVE") == OK


def version_in(server: Harness) -> int:
    value = server.node.state.keyspaces[0].get(b"version")
    return 0 if value is None else int(value)


def stored(files: Files, prefix: str, directory: str = "/data") -> int:
    """Return the version that the RDB file or the AOF of a directory holds, or 0."""
    moved = {path.replace(directory, "/data", 1): data for path, data in files.items() if directory in path}
    own = {path: data for path, data in moved.items() if path.startswith(prefix)}
    if not own:
        return 0
    server = Harness("--appendonly", "yes" if prefix == AOF else "no", files=own)
    assert server.exit_code is None
    return version_in(server)


def kept(files: Files) -> set[int]:
    directories = {"/data/" + path.split("/")[2] for path in files if path.startswith("/data/kept-")}
    return {max(stored(files, DUMP, one), stored(files, AOF, one)) for one in directories}


def check_start(files: Files, mode: str, is_managed: bool, number: int) -> Process:
    """Start a process, and check what it has loaded and kept."""
    in_dump, in_aof = stored(files, DUMP), stored(files, AOF)
    newest, has_aof = max(in_dump, in_aof), any(path.startswith(AOF) for path in files)
    process = Process(files, mode, is_managed, number)
    if is_managed:
        assert (version_in(process), kept(files)) == (newest, set())
    else:
        assert version_in(process) == (in_aof if mode == "aof" and has_aof else in_dump)
        assert newest in {version_in(process), *kept(files)}
    return process


@pytest.mark.parametrize("is_managed", [True, False], ids=["managed", "standalone"])
@pytest.mark.parametrize(("first", "first_ending"), list(product(MODES, ENDINGS)))
def test_every_order_of_modes(is_managed, first, first_ending):
    origin: Files = {}
    process = check_start(origin, first, is_managed, 1)
    process.write(1)
    process.end(first_ending)
    for second, changed, ending in product(MODES, MODES, ENDINGS):
        files = dict(origin)
        process = check_start(files, second, is_managed, 2)
        process.write(2)
        process.change(changed)
        process.write(3)
        process.end(ending)
        for third in MODES:
            check_start(dict(files), third, is_managed, 3)


@pytest.mark.parametrize("is_managed", [True, False], ids=["managed", "standalone"])
def test_routine_restarts_continue_the_aof_and_keep_nothing(is_managed, caplog):
    for lives in product(product((True, False), ENDINGS), repeat=2):
        files: Files = {}
        for number, (writes, ending) in enumerate([(True, "shutdown"), *lives, (False, "crash")], 1):
            process = Process(files, "aof", is_managed, number)
            if writes:
                process.write(number)
            process.end(ending)
        assert not kept(files) and AOF + "appendonly.aof.1.base.rdb" in files, lives
    assert "newer data" not in caplog.text and "newest data" not in caplog.text


def with_newer_dump(is_managed: bool) -> Files:
    files: Files = {}
    for number, mode in enumerate(("aof", "rdb"), 1):
        process = Process(files, mode, is_managed, number)
        process.write(number)
        process.end("shutdown")
    return files


@pytest.mark.parametrize("mode", ["aof", "rdb"])
def test_a_crash_while_a_new_aof_replaces_the_old_one_loses_nothing(mode):
    process = Process(with_newer_dump(True), mode, True, 3)
    process.change("aof")
    for disk in process.disks:
        assert version_in(Process(disk, "aof", True, 4)) == 2
    assert len([path for path in process.files if path.startswith(AOF)]) == 3


class Cramped(Process):
    """A process whose disk has room for a new snapshot only without the previous one, or without the AOF."""

    is_cramped = has_only_snapshots = False

    def fulfil(self, effect: Effect) -> None:
        is_refused = isinstance(effect, WriteFile) and effect.path == DUMP and DUMP in self.files
        is_refused = is_refused and (self.has_only_snapshots or any(AOF in path for path in self.files))
        self.disk_error = "No space left on device" if self.is_cramped and is_refused else ""
        super().fulfil(effect)


@pytest.mark.parametrize("is_cramped", [False, True], ids=["roomy", "cramped"])
@pytest.mark.parametrize("restarts", [False, True], ids=["live", "restart"])
def test_a_snapshot_replaces_the_disabled_aof_of_a_member(is_cramped, restarts):
    process = Cramped({}, "aof", True, 1)
    process.write(1)
    process.end("save and crash")
    process.write(2)
    if restarts:
        process = Cramped(process.files, "rdb", True, 2)
    process.is_cramped, process.disks = is_cramped, []
    if restarts:
        process.client.ask("BGSAVE")
    process.change("rdb")
    assert (stored(process.files, DUMP), stored(process.files, AOF)) == (2, 0)
    assert not process.node.state.persistence.write_error()
    assert any(DUMP not in disk for disk in process.disks) == is_cramped
    for disk in process.disks:
        assert version_in(Process(disk, "rdb", True, 3)) == 2


@pytest.mark.parametrize("is_cramped", [False, True], ids=["roomy", "cramped"])
def test_a_change_to_snapshots_fails_at_once_unless_two_of_them_fit(is_cramped):
    process = Cramped({}, "none", True, 1)
    process.write(1)
    process.is_cramped, process.has_only_snapshots = is_cramped, True
    process.change("rdb")
    dump = process.node.state.persistence
    assert stored(process.files, DUMP) == 1
    assert (bool(dump.write_error()), dict(dump.save_status())["rdb-pending"]) == (is_cramped, 0)
    assert dict(dump.save_status())["rdb-error"] == dump.write_error()
    process.change("none")
    assert not dump.write_error() and not dict(dump.save_status())["rdb-error"]
    process.write(2)


def test_an_aof_that_leaves_no_room_for_snapshots_fails_at_once_and_its_revert_works_at_once():
    process = Cramped({}, "rdb", True, 1)
    process.write(1)
    process.end("save and crash")
    process.is_cramped = True
    process.change("aof")
    dump = process.node.state.persistence
    assert dump.write_error()
    assert process.client.ask("CONFIG", "SET", "appendonly", "no") == OK
    assert (dump.write_error(), dict(dump.save_status())["rdb-pending"]) == ("", 1)
    process.write(2)
    process.advance(1_000)
    assert (dump.write_error(), stored(process.files, DUMP), stored(process.files, AOF)) == ("", 2, 0)


def test_the_rdb_file_stays_if_the_aof_lacks_its_writes():
    process = Cramped(with_newer_dump(False), "rdb", True, 3)
    process.is_cramped = True
    process.client.ask("BGSAVE")
    process.advance(500)
    assert process.node.state.persistence.write_error()
    assert (stored(process.files, DUMP), stored(process.files, AOF)) == (2, 1)


def test_a_standalone_server_keeps_a_disabled_aof():
    process = Process({}, "aof", False, 1)
    process.write(1)
    process.change("rdb")
    process.end("save and crash")
    process.advance(500)
    assert stored(process.files, AOF) == 1


def test_a_standalone_server_warns_and_keeps_one_copy_however_often_it_starts(caplog):
    files = with_newer_dump(False)
    for number in (3, 4):
        process = Process(files, "aof", False, number)
    process.end("shutdown")
    assert (stored(files, DUMP), kept(files)) == (1, {2})
    assert len([path for path in files if "kept-" in path]) == 1
    assert "/data/dump.rdb is not loaded, but may have newer data" in caplog.text


@pytest.mark.process
def test_a_real_server_can_start_from_the_kept_files(tmp_path):
    for appendonly, value in (("yes", "old"), ("no", "new"), ("yes", "later")):
        with server_process("--dir", str(tmp_path), "--appendonly", appendonly) as server:
            assert [ask(server, "SET", value, 1), ask(server, "SAVE")] == [OK, OK]
    [directory] = tmp_path.glob("kept-*")
    with server_process("--dir", str(directory)) as server:
        assert sorted(ask(server, "KEYS", "*")) == [b"new", b"old"]


def test_a_server_exits_if_it_cannot_keep_the_newer_file():
    class FullDisk(Harness):
        def fulfil(self, effect: Effect) -> None:
            self.disk_error = "No space left on device"
            super().fulfil(effect)

    files = with_newer_dump(False)
    assert FullDisk("--appendonly", "yes", files=files).exit_code == 1
    assert stored(files, DUMP) == 2


def test_a_damaged_aof_is_not_taken_for_an_older_one():
    files: Files = {}
    process = Process(files, "aof", True, 1)
    process.write(1)
    process.end("save and crash")
    process.write(2)
    path = AOF + "appendonly.aof.1.incr.aof"
    files[path] = files[path].replace(b"*3\r\n$3\r\nSET", bytes(11), 1)
    assert Harness("--appendonly", "yes", *MANAGED, files=dict(files)).exit_code == 1
    assert version_in(Process(files, "rdb", True, 2)) == 1
    assert any("kept-" in name and data == files[path] for name, data in files.items())


def test_a_value_that_looks_like_an_annotation_does_not_move_the_position():
    files: Files = {}
    process = Process(files, "aof", True, 1)
    process.write(1)
    process.end("save and crash")
    process.write(2)
    process.client.ask("SET", "text", b"\r\n#REDOUBT:%b:0:0:0:0\r\n" % (b"a" * 40) + b"x" * 100_000)
    assert version_in(Process(files, "rdb", True, 2)) == 2
