"""Writes the `nodes.conf` of `tests/compatibility/<commit>/nodes/`: during slot moves, and during a fence.

The files come from the simulation, where whole servers run in one process; each is what a server had on its
disk at the moment that its name says. See `write_files.py` for how the script is run.
"""

from __future__ import annotations

from testbed.simulator.world import World
from tests.compatibility.write_files import place
from tests.sim.machines import Machines
from tests.sim.moving import Moving

FILE = "nodes.conf"


def main() -> None:
    """Let slots move from one of three shards to another, and keep what is remarkable."""
    folder = place("nodes")
    kept: dict[str, bytes] = {}
    stage = Moving(1, 3, 1, cluster_announce_hostname="member.example.com")

    def look(world: World) -> None:
        for host in world.hosts.values():
            data = host.disk.get(FILE, b"")
            for variable in ("grants", "takings"):
                if f"redoubt-slot-{variable}".encode() in data:
                    kept.setdefault(variable, data)

    stage.world.watchers.append(look)
    stage.begin_work()
    stage.world.run(100)
    stage.move()
    stage.wait_moved()
    stage.world.run(1_000)
    kept["master"] = stage.world.hosts[stage.head_of(0)].disk[FILE]
    kept["replica"] = stage.world.hosts[stage.replicas_of(0)[0]].disk[FILE]
    for name, data in (kept | files_of_a_fence()).items():
        (folder / f"{name}.conf").write_bytes(data)


def files_of_a_fence() -> dict[str, bytes]:
    """Return the files of a pair whose master is cut off and excluded."""
    stage = Machines(1, 1, 1, "ab", topology="Replicated")
    master, replica = stage.master_of(0), stage.replicas_of(0)[0]
    for address in (master, replica):
        stage.must(address, "CONFIG", "SET", "cluster-announce-hostname", "member.example.com")
    stage.world.run(2_000)
    stage.isolate([stage.machine_of(master)])
    stage.world.run(10_000)
    path = stage.cluster(master).file.path
    return {"witnesses": stage.host(master).disk[path], "exclusion": stage.host(replica).disk[path]}


if __name__ == "__main__":
    main()
