"""A restored copy with the same source identity leaves the original's timelines and servers alone."""

import time

import pytest

from redoubt.backup.archive.ownership import NO_OWNER, Owner, owned_by
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.times import precise_time_text
from testbed.preloaded import server_process
from testbed.process_cluster import HOST, address, ask, backup
from testbed.processes import until
from tests.backup.archives import archiving, reached, restored
from tests.redoubt.cluster.test_member_authentication import PASSWORD, Member

SAME = ("--source", "shop/demo", "--upload-interval", "0.3")
PRUNING = ("--base-backup-interval", "1", "--retention", "1")


def test_timelines_without_an_owner_belong_to_the_cluster_that_existed_then():
    original, copy = Owner("east", 100), Owner("west", 300)
    written = {200: NO_OWNER, 310: copy, 400: NO_OWNER, 500: original}
    manifests = [
        Manifest(str(at), one.timeline_id("id"), at * 1000, 0, "", "", ()) for at, one in written.items()
    ]
    names = [
        [one.name for one in owned_by(owner, manifests)] for owner in (original, copy, Owner("east", 600))
    ]
    assert names == [["200", "400", "500"], ["310"], ["500"]]


@pytest.mark.process
@pytest.mark.parametrize("first", [(), ("--owner", "east.1")], ids=["older-release", "owned"])
def test_only_the_owner_resumes_and_prunes_a_timeline(tmp_path, first):
    with server_process("--bind", HOST) as source:
        with archiving(tmp_path, address(source), *SAME, *first):
            [timeline] = tmp_path.iterdir()
        files, copy = set(timeline.iterdir()), f"west.{int(time.time()) + 1}"
        with archiving(tmp_path, address(source), *SAME, *PRUNING, "--owner", copy) as archiver:
            until(lambda: "Deleting timeline" in archiver.log(), "the copy prunes")
        assert set(timeline.iterdir()) == files
        with archiving(tmp_path, address(source), *SAME, *PRUNING, "--owner", "east.1"):
            until(lambda: not (timeline / "manifest.json").exists(), "the original prunes")


@pytest.mark.process
def test_a_restore_never_takes_the_timeline_of_a_copy_by_accident(tmp_path):
    with server_process("--bind", HOST) as original, server_process("--bind", HOST) as copy:
        ask(original, "SET", "who", "original")
        with (
            archiving(tmp_path, address(original), *SAME, "--owner", "east.1") as first,
            archiving(tmp_path, address(copy), *SAME, "--owner", "west.2") as second,
        ):
            until(lambda: "Timeline" in second.log(), "the copy archives")
            both_ms = reached(tmp_path)
            first.stop()
            later_ms = reached(tmp_path)
        with restored(tmp_path, both_ms) as target:
            assert ask(target, "GET", "who") == b"original"
        for when in ("latest", precise_time_text(later_ms)):
            refused = backup("restore", "--store", tmp_path, "--until", when, "--to", address(copy))
            assert refused.returncode and "from a restored copy" in refused.stderr


@pytest.mark.process
def test_a_backup_refuses_a_member_of_another_cluster(tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    with Member("one") as member:
        member.trust("a").ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: member.status("cluster-ok"), "the slots are served")
        words = (
            "create",
            "--store",
            tmp_path,
            "--from",
            address(member),
            "--password-file",
            tmp_path / "password",
        )
        assert "not a member of cluster drill/id" in backup(*words, "--cluster-id", "drill/id").stderr
        assert backup(*words, "--cluster-id", "ns/id").returncode == 0
