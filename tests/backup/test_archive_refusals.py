"""A working archive waits for a store that is full or denies access, unless only a restart can help."""

import json
from urllib.request import urlopen

import pytest

from redoubt.backup import program
from redoubt.backup.stores import store as stores
from redoubt.backup.stores.directories import Directory
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import HOST, address
from testbed.processes import until
from testbed.s3 import CREDENTIALS
from tests.backup.archives import Archiver, Writer, ranges, reached
from tests.backup.fake_bucket import error, fake_bucket

pytestmark = pytest.mark.process

OFTEN = ("--upload-interval", "0.1")
EXPIRED = error(400, "ExpiredToken")


@pytest.fixture
def source():
    with server_process("--bind", HOST, "--maxmemory", "256mb") as server:
        yield server


@pytest.fixture
def secret(tmp_path):
    (tmp_path / "secret").mkdir()
    for name, value in CREDENTIALS.items():
        (tmp_path / "secret" / name).write_text(value)
    return tmp_path / "secret"


def test_a_full_bucket_and_expired_credentials_leave_no_gap(source, secret, tmp_path):
    copy, port, refusals = tmp_path / "copy", free_port(), {}
    copy.mkdir()

    def answer(request):
        key_id = request.headers["Authorization"].partition("Credential=")[2].partition("/")[0]
        refusal = refusals.get(key_id) or refusals.get(request.method)
        if request.method == "PUT" and not refusal:  # The fake bucket cannot list, so restore from a copy.
            Directory(copy).create(request.path.removeprefix("/bucket/"), request.body)
        return refusal

    def reason():
        assert "ended" not in archiver.log()
        with urlopen(f"http://{HOST}:{port}/") as reply:
            return json.load(reply)["reason"]

    with fake_bucket() as bucket, Writer(source) as writer:
        bucket.intercept = answer
        options = ("--endpoint", bucket.endpoint, "--credentials-dir", secret, *OFTEN)
        progress = ("--progress-host", HOST, "--progress-port", str(port))
        archiver = Archiver("s3://bucket", address(source), *options, *progress)
        try:
            until(lambda: "begins" in archiver.log(), "the timeline")
            writer.pass_time(200)
            bucket.requests.clear()
            refusals["PUT"] = error(507, "QuotaExceeded")
            until(lambda: reason() == "StoreFull", "the status")
            until(lambda: any("list-type" in one.path for one in bucket.requests), "retention")
            refusals = {CREDENTIALS["AWS_ACCESS_KEY_ID"]: EXPIRED}
            (secret / "AWS_ACCESS_KEY_ID").write_text("")
            until(lambda: reason() == "StoreForbidden", "the status")
            refused_ms = writer.pass_time(100)
            (secret / "AWS_ACCESS_KEY_ID").write_text("renewed")
            reached(copy)
            assert reason() == ""
        finally:
            code = archiver.stop()
    assert (code, len(list(copy.iterdir())), len(ranges(copy))) == (0, 1, 1)
    writer.check(copy, refused_ms)


@pytest.mark.parametrize("case", ["wrong at the start", "keys in the environment", "directory"])
def test_the_archiver_exits_if_a_restart_may_be_needed(case, source, secret, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(program.signal, "signal", lambda *_: None)
    create, log = Directory.create, []
    monkeypatch.setattr(program.create, "log", log.append)

    def is_refused():
        return case == "wrong at the start" or any("begins" in line for line in log)

    def guarded_create(*arguments):
        if is_refused():
            raise PermissionError
        return create(*arguments)

    with fake_bucket() as bucket:
        bucket.intercept = lambda request: EXPIRED if is_refused() else None
        place = ["--store", "s3://bucket", "--endpoint", bucket.endpoint]
        if case == "wrong at the start":
            place += ["--credentials-dir", str(secret)]
        elif case == "directory":
            place = ["--store", str(tmp_path)]
            monkeypatch.setattr(Directory, "create", guarded_create)
            monkeypatch.setattr(stores, "DENIED_WAIT_S", 0.5)
        assert program.run(["archive", *place, "--from", address(source), *OFTEN], CREDENTIALS) == 1
    assert "StoreForbidden: " in capsys.readouterr().err
    assert any("is waiting" in line for line in log) == (case == "directory")
