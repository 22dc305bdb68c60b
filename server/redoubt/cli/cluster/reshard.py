"""`--cluster reshard` and `rebalance`: plan which slots move, then migrate them.

reshard takes slots from several masters in proportion to their sizes and gives them to one master. rebalance
distributes slots by weight. Both print the plan before `slot_migration.py` executes it.

Source: the Redis documentation on scaling with Redis Cluster. The proportions match redis-cli.
"""

from __future__ import annotations

import math
from typing import Final

from redoubt.cli.cluster.check import check
from redoubt.cli.cluster.confirmation import assumes_yes, read_answer
from redoubt.cli.cluster.slot_migration import move, parse_count, parse_migrate_options
from redoubt.cli.cluster.view import Cluster
from redoubt.cli.options import Options
from redoubt.cli.progress import ProgressBar
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import ClusterError, Node

# As in redis-cli, nothing moves while every master is this close to its expected slot count.
THRESHOLD_PERCENT: Final = 2.0

Plan = list[tuple[Node, Node, list[int]]]


def reshard(options: Options, cluster: Cluster) -> int:
    """Move slots to one master and return the exit code. Raises ClusterError."""
    if check(cluster):
        raise ClusterError("*** Please fix your cluster problems before resharding")
    flags = options.mode_options
    wanted = flags.get("--cluster-slots") or read_answer(
        f"How many slots do you want to move (from 1 to {SLOTS})? "
    )
    count = parse_count(wanted)
    if not 1 <= count <= SLOTS:
        raise ClusterError(f"*** Invalid number of slots: {count}")
    target = _master(cluster, flags.get("--cluster-to") or read_answer("What is the receiving node ID? "))
    sources = _sources(cluster, target, flags.get("--cluster-from", ""))
    print(f"\nReady to move {count} slots.\n  Source nodes:")
    print(*[f"    {node.address} {node.id}" for node in sources], sep="\n")
    print(f"  Destination node:\n    {target.address} {target.id}\n  Resharding plan:")
    plan: Plan = [(source, target, slots) for source, slots in select_slots(sources, count) if slots]
    for source, _, slots in plan:
        print(*[f"    Moving slot {slot} from {source.id}" for slot in slots], sep="\n")
    question = "Do you want to proceed with the proposed reshard plan (yes/no)? "
    if not assumes_yes(options) and read_answer(question).lower() != "yes":
        return 1
    execute_plan(options, cluster, plan)
    return 0


def _master(cluster: Cluster, id_: str) -> Node:
    node = cluster.by_id(id_)
    if node is None or not node.is_master:
        raise ClusterError(f"*** The specified node ({id_}) is not known or not a master, please retry.")
    return node


def _sources(cluster: Cluster, target: Node, flags: str) -> list[Node]:
    """Return the source masters from --cluster-from, or prompt for them."""
    words = [word for word in flags.split(",") if word]
    if not words:
        print(
            "Please enter all the source node IDs.\n"
            "  Type 'all' to use all the nodes as source nodes for the hash slots.\n"
            "  Type 'done' once you entered all the source nodes IDs."
        )
        while (word := read_answer(f"Source node #{len(words) + 1}: ")) not in ("", "done"):
            words.append(word)
            if word == "all":
                break
    if "all" in words:
        return [node for node in cluster.masters if node is not target and node.slots]
    sources = list(dict.fromkeys(_master(cluster, word) for word in words))
    if target in sources:
        raise ClusterError("*** It is not possible to use the target node as source node.")
    if not sources:
        raise ClusterError("*** No source nodes given, operation aborted.")
    return sources


def select_slots(sources: list[Node], count: int) -> list[tuple[Node, list[int]]]:
    """Select `count` slots from the sources in proportion to their sizes, lowest slot numbers first."""
    total = sum(len(node.slots) for node in sources)
    found = []
    missing = min(count, total)
    for index, node in enumerate(sorted(sources, key=lambda node: -len(node.slots))):
        share = count * len(node.slots) / max(total, 1)
        number = min(math.ceil(share) if index == 0 else math.floor(share), missing, len(node.slots))
        found.append((node, sorted(node.slots)[:number]))
        missing -= number
    # Distribute the rounding remainder in the same order.
    for index, (node, slots) in enumerate(found):
        extra = sorted(node.slots)[len(slots) : len(slots) + missing]
        found[index] = (node, slots + extra)
        missing -= len(extra)
    return found


def rebalance(options: Options, cluster: Cluster, weights: list[str]) -> int:
    """Distribute slots by `id=weight` arguments and return the exit code. Raises ClusterError."""
    if check(cluster):
        raise ClusterError("*** Please fix your cluster problems before rebalancing")
    flags = options.mode_options
    weight_of = dict.fromkeys(cluster.masters, 1.0)
    named = set()
    for word in weights:
        id_, _, weight = word.partition("=")
        node = cluster.by_id_prefix(id_)
        if node not in weight_of:
            raise ClusterError(f"*** No such master node {id_}")
        weight_of[node] = parse_decimal(weight)
        named.add(node)
    if "--cluster-use-empty-masters" not in flags:
        for node in cluster.masters:
            if not node.slots and node not in named:
                weight_of.pop(node)
    total = sum(weight_of.values())
    if total <= 0:
        raise ClusterError("*** The weights of all masters are 0.")
    threshold = parse_decimal(flags.get("--cluster-threshold", str(THRESHOLD_PERCENT)))
    expected = expected_slot_counts(weight_of)
    if all(is_within_threshold(len(node.slots), slots, threshold) for node, slots in expected.items()):
        print(f"*** No rebalancing needed! All nodes are within the {threshold:.2f}% threshold.")
        return 0
    print(f">>> Rebalancing across {len(weight_of)} nodes. Total weight = {total:.2f}")
    plan = rebalance_plan(expected)
    for source, target, slots in plan:
        print(f"Moving {len(slots)} slots from {source.address} to {target.address}")
    if "--cluster-simulate" not in flags:
        execute_plan(options, cluster, plan)
    return 0


def parse_decimal(text: str) -> float:
    """Parse a non-negative weight or threshold. Raises ClusterError."""
    try:
        number = float(text)
    except ValueError:
        number = -1.0
    if not 0 <= number < math.inf:
        raise ClusterError(f"*** invalid input {text}")
    return number


def expected_slot_counts(weight_of: dict[Node, float]) -> dict[Node, int]:
    """Return each master's slot count by weight. The total stays the same."""
    total = sum(weight_of.values())
    slots = sum(len(node.slots) for node in weight_of)
    expected = {node: int(slots * weight / total) for node, weight in weight_of.items()}
    missing = slots - sum(expected.values())
    # The largest masters keep the rounding remainder, which avoids needless migrations.
    keepers = [node for node in sorted(weight_of, key=lambda node: -len(node.slots)) if weight_of[node]]
    for index in range(missing):
        expected[keepers[index % len(keepers)]] += 1
    return expected


def is_within_threshold(has: int, expected: int, threshold_percent: float) -> bool:
    """Return whether a slot count is close enough to the expected count."""
    if not has or not expected:
        return has == expected
    return abs(100 - 100 * expected / has) <= threshold_percent


def rebalance_plan(expected: dict[Node, int]) -> Plan:
    """Plan few migrations from masters with a surplus to masters with a deficit."""
    donors = [
        (node, sorted(node.slots)[: max(len(node.slots) - slots, 0)]) for node, slots in expected.items()
    ]
    donors = sorted(((node, extra) for node, extra in donors if extra), key=lambda giver: -len(giver[1]))
    plan: Plan = []
    for target, slots in expected.items():
        missing = slots - len(target.slots)
        while missing > 0:
            source, extra = donors[0]
            plan.append((source, target, extra[:missing]))
            missing -= len(plan[-1][2])
            donors[0] = (source, extra[len(plan[-1][2]) :])
            if not donors[0][1]:
                donors.pop(0)
    return plan


def execute_plan(options: Options, cluster: Cluster, plan: Plan) -> None:
    """Migrate the slots, with a progress bar on a terminal. Raises ClusterError."""
    migrate_options = parse_migrate_options(options)
    done = 0
    with ProgressBar("Moving slots", sum(len(slots) for _, _, slots in plan)) as bar:

        def advance(count: int) -> None:
            nonlocal done
            done += count
            bar.update(done)

        for source, target, slots in plan:
            move(cluster, source, target, slots, migrate_options, advance)
