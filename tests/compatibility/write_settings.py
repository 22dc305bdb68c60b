"""Write the users, limits, specs, access stamps and member keys of `tests/compatibility/<commit>/`.

Run the script as `write_clusters.py` describes. `test_settings.py` reads the result.
"""

from __future__ import annotations

import json
import sys
from hashlib import sha256
from pathlib import Path
from typing import Any

from redoubt.resp.replies import OK
from tests.redoubt.harness import Harness


def main() -> None:
    folder = Path(sys.argv[1])
    scenarios = {
        "9e8ae098": [write_user],
        "8f9ceaa5": [write_user_limits, write_specs],
        "f43a8b27": [write_access_stamps],
        "aeb1d7ae": [write_member_keys],
    }
    for scenario in scenarios[folder.name]:
        scenario(folder)


def write_user(folder: Path) -> None:
    """Store an applied RedoubtUser and its Secret. The password is random, and belongs to no server."""
    from tests.redoubt_operator.fake_api import run
    from tests.redoubt_operator.runtime.test_user_controller import SECRET, USER, operating

    async def scenario() -> None:
        async with operating() as operator:
            operator.api.objects[USER]["spec"]["acl"] = ["~shop:*", "+get", "+set"]
            await operator.settle()
            assert operator.reason() == "Applied"
            objects = {path: operator.api.objects[path] for path in (USER, SECRET)}
            _store_json(folder / "user" / "objects.json", objects)

    run(scenario())


def write_user_limits(folder: Path) -> None:
    """Store the result of CONFIG REWRITE for two users with limits."""
    harness = Harness()
    harness.node.state.config.file_path = path = "/data/redis.conf"
    harness.node.state.config.read_text = lambda path: ""
    limits = "shop connections=2,commands=200,cpu=250m,bandwidth=50mb web connections=1"
    client = harness.connect()
    for name in ("shop", "web"):
        assert client.ask("ACL", "SETUSER", name, "on", ">sesame", "~*", "+@all") == OK
    assert client.ask("CONFIG", "SET", "user-limits", limits) == OK
    assert client.ask("CONFIG", "REWRITE") == OK
    _store(folder / "user-limits" / "redis.conf", harness.files[path])


def write_specs(folder: Path) -> None:
    """Store the resource after an invalid edit, and at the start of an update to a missing image."""
    from tests.redoubt_operator.plan.rollout.test_last_working_spec import Registry

    for name, edit in (("invalid", {"image": "other", "shards": -1}), ("updating", {"image": "typo"})):
        world = Registry()
        world.edit(**edit)
        world.reconcile()
        _store_json(folder / "specs" / f"{name}.json", {"spec": world.raw, "status": world.status})


def write_access_stamps(folder: Path) -> None:
    """Store a snapshot with a popular and an unused key, for each kind of eviction policy."""
    for policy in ("lru", "lfu"):
        limits = ("--maxmemory", "100mb", "--maxmemory-policy", f"allkeys-{policy}")
        harness = Harness(*limits, "--lfu-log-factor", "0", "--lfu-decay-time", "0")
        client = harness.connect()
        client.ask("MSET", "popular", "1", "unused", "2")
        harness.advance(90_000)
        for _ in range(20):
            client.ask("GET", "popular")
        harness.advance(10_000)
        question = "IDLETIME" if policy == "lru" else "FREQ"
        print(question, [client.ask("OBJECT", question, key) for key in ("popular", "unused")])
        assert client.ask("SAVE") == OK
        _store(folder / "access-stamps" / f"{policy}.rdb", harness.files["/data/dump.rdb"])


def write_member_keys(folder: Path) -> None:
    """Store a member's key file during a password rotation, while one older member is exempt."""
    from redoubt.access.member_trust import MemberTrust
    from redoubt_operator.model import identity

    harness = Harness("--cluster-enabled", "yes", "--await-role", "yes")
    harness.node.state.trust = MemberTrust("uid-pod", "/member.json")
    client = harness.connect()
    for password in ("previous", "sesame"):
        key_id = identity.key_id("uid-demo", sha256(password.encode()).hexdigest())
        words = (
            identity.cluster_id("default", "uid-demo"),
            key_id,
            identity.member_key("uid-demo", password),
        )
        assert client.ask("REDOUBT", "TRUST", "uid-pod", *words, "ADD", "10.1.0.9") == OK
    _store(folder / "member-keys" / "member.json", harness.files["/member.json"])


def _store_json(path: Path, value: Any) -> None:
    _store(path, (json.dumps(value, indent=1) + "\n").encode())


def _store(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


if __name__ == "__main__":
    main()
