"""Write `tests/compatibility/aeb1d7ae/leftover-keys/`: volumes with keys of slots that were given away.

Shard 0 gives some slots to shard 1, and restarts before it has deleted its copy of the keys.
That release never deletes the copy afterwards. Clients then delete or overwrite the keys on the new owner.
See `write_files.py` for how to run the script.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tests.compatibility.write_files import place
from tests.sim.managed import Managed
from tests.sim.workload import keys_in

MODES: Final = ("rdb", "aof")
LAST_SLOT: Final = 2_000
KEPT: Final = keys_in(LAST_SLOT + 1, 8_000, 5)
# One tick deletes 300 keys, so the last two slots still have theirs afterwards.
TAGS: Final = keys_in(0, LAST_SLOT, 8)
MOVED: Final = [f"{{{tag}}}{number}" for tag in TAGS for number in range(50)]
OVERWRITTEN: Final = MOVED[-5:]


def main() -> None:
    folder = place("leftover-keys")
    for mode in MODES:
        cluster = _cluster_with_leftovers(mode)
        for claim, (_, disk) in cluster.kubernetes.volumes.items():
            for path, data in disk.items():
                file = folder / mode / claim / Path(path).relative_to("/data")
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(data)


def _cluster_with_leftovers(mode: str) -> Managed:
    cluster = Managed(1, 2, 0, storage={"size": "1Gi"}, persistence={"mode": mode})
    world, source, target = cluster.world, cluster.master_of(0), cluster.master_of(1)
    for key in (*KEPT, *MOVED):
        cluster.must(source, "SET", key, "old")
    cluster.must(source, "SAVE")
    cluster.must(
        source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, LAST_SLOT, "NODE", cluster.node_id(target)
    )
    keyspace = cluster.cluster(source).state.keyspaces[0]
    world.run_until(lambda: len(keyspace) < len(KEPT) + len(MOVED), 10_000, "the deletion begins")
    world.kill(source)
    world.run(10_000)
    for key in MOVED:
        cluster.must(target, *(("SET", key, "new") if key in OVERWRITTEN else ("DEL", key)))
    assert cluster.client.ask(source, "DBSIZE") > len(KEPT), "This release deletes the leftover keys."
    for address in (source, target):
        cluster.must(address, "SAVE")
    world.run(2_000)
    return cluster


if __name__ == "__main__":
    main()
