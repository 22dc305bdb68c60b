"""Write simulated clusters to `tests/compatibility/<commit>/`: their objects, status and volumes.

    mkdir ../old && git archive COMMIT | tar -x -C ../old
    cp tests/compatibility/write_{clusters,settings}.py ../old/tests/compatibility/
    OUTPUT=$PWD/tests/compatibility/COMMIT PYTHON=$PWD/.venv/bin/python
    cd ../old && PYTHONPATH=server:operator:. $PYTHON -m tests.compatibility.write_clusters $OUTPUT

The planner and the servers of that release produce every byte. Each scenario imports the simulator's helpers
itself, because earlier releases lack the helpers of later scenarios. `stored_cluster.py` reads the result.
"""

from __future__ import annotations

import json
import shutil
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from redoubt_operator.model import actions as do
from tests.sim.kubernetes import Kubernetes
from tests.sim.managed import SMALL, Managed

AOF: Final = {"storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}
RDB: Final = {**AOF, "persistence": {"mode": "rdb"}}
# The simulator keeps only its own view of Pods and claims, so the script records the operator's requests.
REQUESTS: Final[dict[Kubernetes, dict[str, list[Any]]]] = defaultdict(dict)


def main() -> None:
    folder = Path(sys.argv[1])
    scenarios = {
        "9e8ae098": [write_roster],
        "8f9ceaa5": [write_sites],
        "f43a8b27": [write_histories, write_kept_copies],
        "aeb1d7ae": [write_tie_breaker, write_copy_kinds],
    }
    with patch.object(Kubernetes, "act", _act_and_record):
        for scenario in scenarios[folder.name]:
            scenario(folder)


def write_roster(folder: Path) -> None:
    """Store a synchronous shard whose roster has dropped a stopped replica before the last write."""
    spec = {**AOF, "persistence": {"mode": "aof", "fsync": "always"}}
    spec["durability"] = {"mode": "Synchronous", "fsync": True}
    stage = Managed(1, 1, 2, **spec)
    stage.world.run(5_000)
    stage.must(stage.master_of(0), "SET", "early", "1")
    stage.kubernetes.hold("demo-0-2")
    stage.world.run(15_000)
    stage.must(stage.master_of(0), "SET", "late", "2")
    stage.world.run(2_000)
    _store(folder / "roster", stage, {**spec, "shards": 1, "replicasPerShard": 2})


def write_sites(folder: Path) -> None:
    """Store both sites after a switchover from eu to us."""
    from tests.sim.managed_sites import Pair

    for mode, storage in (("aof", AOF), ("rdb", RDB)):
        pair = Pair(shards=1, replicasPerShard=0, **storage)
        eu, us = pair.add("eu"), pair.add("us")
        pair.wait_linked()
        pair.client.ask(eu.masters()[0], "SET", "from-eu", "1")
        for site in (eu, us):
            site.edit(primary="us")
        pair.wait_linked("us")
        pair.client.ask(us.masters()[0], "SET", "from-us", "2")
        pair.run(2_000)
        if mode == "rdb":
            for site in (eu, us):
                pair.client.ask(site.masters()[0], "SAVE")
        for site in (eu, us):
            members = [{"name": name, "addresses": pair.addresses(name)} for name in pair.sites]
            sites = {"self": site.name, "primary": "us", "members": members, "passwordSecretName": "link"}
            _store(folder / f"sites-{mode}" / site.name, site, {**site.fields, "sites": sites})


def write_histories(folder: Path) -> None:
    """Store a shard whose stopped replica has missed three switchovers, which is more than replid2 covers."""
    for mode, storage in (("aof", AOF), ("rdb", RDB)):
        stage = Managed(1, 1, 2, **storage)
        first, second, stopped = stage.members[0]
        stage.must(first, "SET", "stream-0", "0")
        stage.world.run(2_000)
        if mode == "rdb":
            stage.must(stopped, "SAVE")
        stage.kubernetes.hold("demo-0-2")
        for number, (master, replica) in enumerate([(first, second), (second, first), (first, second)], 1):
            stage.must(master, "REDOUBT", "HANDOVER", stage.node_id(replica))
            stage.must(replica, "SET", f"stream-{number}", number)
            stage.world.run(2_000)
        for address in (first, second):
            stage.must(address, "SAVE" if mode == "rdb" else "BGREWRITEAOF")
        stage.world.run(2_000)
        _store(folder / f"history-{mode}", stage, {**storage, "shards": 1, "replicasPerShard": 2})


def write_kept_copies(folder: Path) -> None:
    """Store the diverged file of a killed master, and the volume of a master whose node is lost."""
    from tests.sim.test_copies import lose_newest_member

    for name, fault in (("kept-file", "kill"), ("kept-volume", "shut_down_node")):
        _, site = lose_newest_member(fault, **AOF)
        _store(folder / name, site, site.fields)


def write_tie_breaker(folder: Path) -> None:
    """Store a pair in two zones after the operator has fenced the partitioned master."""
    from tests.sim.machines import Machines

    stage = Machines(1, 1, 1, "ab", topology="Replicated")
    stage.wait_armed()
    master, replica = stage.members[0]
    stage.must(master, "SET", "early", "1")
    stage.world.run(100)
    stage.isolate([stage.machine_of(master)])
    stage.world.run(10_000)
    stage.must(replica, "SET", "late", "2")
    stage.world.run(2_000)
    _store(
        folder / "tie-breaker", stage, {**AOF, "shards": 1, "replicasPerShard": 1, "topology": "Replicated"}
    )


def write_copy_kinds(folder: Path) -> None:
    """Store a diverged file of each kind: InFlight after a crash, and Recent after a partition."""
    from tests.sim.copies import Audited

    for kind in ("in-flight", "recent"):
        stage = Audited(count=1, topology="Replicated", replicasPerShard=2, **AOF)
        site = stage.primary
        master = stage.members(site)[0]
        stage.isolate_member(site, master)
        if kind == "in-flight":
            stage.world.send(stage.world.connect(master.address), b"SET unanswered 1\r\n")
            stage.world.run(20)
            stage.strike(site, "kill", [master])
        else:
            stage.write()
            stage.run(10_000)
        stage.settle()
        stage.check_reported()
        _store(folder / f"kept-{kind}", site, site.fields)


def _act_and_record(kubernetes: Kubernetes, action: do.Action, act: Any = Kubernetes.act) -> None:
    requests = REQUESTS[kubernetes]
    if isinstance(action, do.CreatePod | do.CreateClaim):
        requests[action.manifest["metadata"]["name"]] = [action.manifest]
    elif isinstance(action, do.PatchClaim):
        requests[action.claim].append(action.patch)
    act(kubernetes, action)


def _store(folder: Path, cluster: Any, spec: dict[str, Any]) -> None:
    """Write `cluster.json` with one line for each object, and one folder for each volume."""
    kubernetes, requests = cluster.kubernetes, REQUESTS[cluster.kubernetes]
    [config_map] = [one for (kind, _), one in kubernetes.objects.items() if kind == "ConfigMap"]
    stored = {
        "now_ms": cluster.world.now_ms,
        "spec": {**SMALL, **spec},
        "status": kubernetes.status,
        "config_map": config_map,
    }
    for name, one in kubernetes.pods.items():
        place = {"uid": one.pod.uid, "ip": one.address, "node": one.pod.node}
        zone = kubernetes.nodes[one.pod.node].zone
        stored[f"pod/{name}"] = {**place, "zone": zone, "manifest": requests[name][0]}
    shutil.rmtree(folder, ignore_errors=True)
    for name, (_, disk) in kubernetes.volumes.items():
        stored[f"claim/{name}"] = {"manifest": requests[name][0], "patches": requests[name][1:]}
        for path, data in disk.items():
            file = folder / name / Path(path).relative_to("/data")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)
    lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(value)}" for name, value in stored.items())
    (folder / "cluster.json").write_text(f"{{\n{lines}\n}}\n", encoding="ascii")


if __name__ == "__main__":
    main()
