"""The users, limits, specs, access stamps and member keys of a release keep their meaning.

`write_settings.py` writes the files.
"""

from __future__ import annotations

import json
from pathlib import Path
from unittest.mock import patch

import pytest

from redoubt.config import file
from redoubt.config.config import Config
from redoubt.resp.replies import OK, ErrorReply
from redoubt.runtime.system.member_file import read_trust
from redoubt_operator.model import identity
from redoubt_operator.model.keyring import digest_of
from tests.redoubt.harness import Harness
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.plan.auth.test_users import accepted
from tests.redoubt_operator.plan.rollout.test_last_working_spec import Registry
from tests.redoubt_operator.runtime.test_user_controller import NAME, SECRET, USER, operating

FILES = Path(__file__).parent


def resumed(name: str) -> Registry:
    """Return a running cluster whose resource has the stored spec and status."""
    stored = json.loads((FILES / "8f9ceaa5" / "specs" / f"{name}.json").read_text())
    world = Registry()
    world.status = stored["status"]
    world.edit(**stored["spec"])
    return world


def test_a_redoubt_user_keeps_its_password_and_its_rules() -> None:
    async def scenario() -> None:
        async with operating() as operator:
            operator.api.objects |= json.loads((FILES / "9e8ae098" / "user" / "objects.json").read_text())
            data = dict(operator.api.objects[SECRET]["data"])
            await operator.settle()
            assert operator.reason() == "Applied"
            assert data.items() <= operator.api.objects[SECRET]["data"].items()
            assert accepted(operator.world, NAME) == {(digest_of("Thdnq_iHWkdEG39cbnoZqB8CGpT1QooI"),)}
            # The upgrade notes name the two rules that the stored status lacks.
            assert " ".join(operator.api.objects[USER]["status"]["acl"]) == (
                "resetchannels ~shop:* +get +set -@dangerous -script|flush -memory|purge -function -@admin"
            )

    run(scenario())


def test_the_limits_of_a_rewritten_config_file_are_enforced() -> None:
    config = Config(lambda path: Path(path).read_text())
    file.load(config, [str(FILES / "8f9ceaa5" / "user-limits" / "redis.conf")])
    with patch("tests.redoubt.harness.Config", lambda: config):
        harness = Harness()
    limits = b"shop connections=2,commands=200,cpu=250m,bandwidth=52428800 web connections=1"
    assert harness.connect().ask("CONFIG", "GET", "user-limits") == [b"user-limits", limits]
    refused = ErrorReply(b"ERR max number of clients reached for this user")
    replies = [harness.connect().ask("AUTH", name, "sesame") for name in ("web", "web", *["shop"] * 3)]
    assert replies == [OK, refused, OK, OK, refused]


def test_the_last_valid_spec_repairs_a_cluster_with_an_invalid_spec() -> None:
    world = resumed("invalid")
    world.delete("demo-0-1", is_forced=True)
    world.run(10)
    assert world.images() == ["good", "good"]
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")


def test_the_last_working_spec_supplies_a_member_while_an_update_fails() -> None:
    world = resumed("updating")
    world.run()
    assert world.images() == ["good", "good", "typo"]


@pytest.mark.parametrize(
    ("policy", "question", "expected"), [("lru", "IDLETIME", [10, 100]), ("lfu", "FREQ", [25, 5])]
)
def test_a_snapshot_keeps_the_access_stamps(policy: str, question: str, expected: list[int]) -> None:
    files = {"/data/dump.rdb": (FILES / "f43a8b27" / "access-stamps" / f"{policy}.rdb").read_bytes()}
    client = Harness("--maxmemory", "100mb", "--maxmemory-policy", f"allkeys-{policy}", files=files).connect()
    assert [client.ask("OBJECT", question, key) for key in ("popular", "unused")] == expected


def test_a_member_file_has_the_keys_that_the_operator_derives() -> None:
    path = FILES / "aeb1d7ae" / "member-keys" / "member.json"
    trust = read_trust({"REDOUBT_POD_UID": "uid-pod", "REDOUBT_MEMBER_FILE": str(path)})
    assert list(trust.keys) == ["fc8c98182d365fa6", "3d475a94c783f169"]
    # No Secret holds the keys, so another derivation would separate new members from running members.
    assert trust.keys == {
        identity.key_id("uid-demo", digest_of(password)): identity.member_key("uid-demo", password)
        for password in ("previous", "sesame")
    }
    assert trust.cluster_id == identity.cluster_id("default", "uid-demo") == "default/d226067aacdc7aba"
    assert [trust.needs_proof(ip) for ip in ("10.1.0.9", "10.1.0.8")] == [False, True]
