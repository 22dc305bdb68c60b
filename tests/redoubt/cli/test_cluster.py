"""redoubt-cli --cluster on our servers and on real ones; the judge is redis-cli --cluster check."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.cli.cluster import create
from redoubt.cli.cluster.create import interleave_by_host, split_slots, wait_until_agreed
from redoubt.cli.cluster.reshard import expected_slot_counts, rebalance_plan, select_slots
from redoubt.cli.cluster.subcommands import run as run_verb
from redoubt.cli.cluster.view import Cluster, node_at
from redoubt.cli.options import Options, parse
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import ClusterError, Node, ranges
from testbed import process_cluster
from testbed.preloaded import server_process
from testbed.processes import PROCESS_TIMEOUT_S, ServerProcess, environment, redis_process, until

ESCAPES = re.compile(rb"\x1b\[[0-9;]*m")
OURS = [sys.executable, "-m", "redoubt.cli"]


def run(program: list[str], words: list[str]) -> tuple[str, int]:
    """Run a program; return what it prints, without colours, and its exit code."""
    done = subprocess.run(
        [*program, *words], capture_output=True, env=environment(), timeout=PROCESS_TIMEOUT_S, check=False
    )
    return ESCAPES.sub(b"", done.stdout).decode(), done.returncode


def masters(*counts: int) -> list[Node]:
    """Return masters that have so many slots, in this order."""
    nodes = []
    first = 0
    for place, count in enumerate(counts):
        node = node_at(Options(), f"127.0.0.{place}:7000")
        node.slots = set(range(first, first + count))
        first += count
        nodes.append(node)
    return nodes


@given(st.integers(1, 500))
def test_all_slots_are_divided_into_equal_ranges(count: int) -> None:
    found = split_slots(count)
    assert set().union(*found) == set(range(SLOTS)) and sum(map(len, found)) == SLOTS
    assert max(map(len, found)) - min(map(len, found)) <= 1
    assert all(len(ranges(slots)) == 1 for slots in found)


def test_hosts_take_turns_as_masters() -> None:
    nodes = [node_at(Options(), f"{host}:{port}") for host in ("a", "b") for port in (1, 2)]
    assert [node.address for node in interleave_by_host(nodes)] == ["a:1", "b:1", "a:2", "b:2"]


@given(st.lists(st.integers(0, 3_000), min_size=1, max_size=5), st.integers(1, SLOTS))
def test_sources_give_as_many_slots_as_are_asked_for(counts: list[int], wanted: int) -> None:
    found = select_slots(masters(*counts), wanted)
    assert sum(len(slots) for _, slots in found) == min(wanted, sum(counts))
    assert all(set(slots) <= node.slots and len(set(slots)) == len(slots) for node, slots in found)


@given(
    st.lists(st.tuples(st.integers(0, 3_000), st.integers(0, 5)), min_size=1, max_size=6).filter(
        lambda pairs: any(weight for _, weight in pairs)
    )
)
def test_after_a_rebalance_every_master_has_its_share(pairs: list[tuple[int, int]]) -> None:
    nodes = masters(*[count for count, _ in pairs])
    weights = {node: float(weight) for node, (_, weight) in zip(nodes, pairs, strict=True)}
    expected = expected_slot_counts(weights)
    for source, target, slots in rebalance_plan(expected):
        assert set(slots) <= source.slots
        source.slots -= set(slots)
        target.slots |= set(slots)
    total = sum(count for count, _ in pairs)
    for node, weight in weights.items():
        assert len(node.slots) == expected[node]
        assert abs(len(node.slots) - total * weight / sum(weights.values())) < len(nodes) + 1


def test_after_a_join_it_is_waited_until_all_nodes_see_the_same_slots(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    views = [False, False, True, False]
    cluster = cast(Cluster, SimpleNamespace(is_agreed=lambda: views.pop(0)))
    monkeypatch.setattr(create, "JOIN_POLL_S", 0)
    wait_until_agreed(cluster)
    assert views == [False]
    monkeypatch.setattr(create, "JOIN_S_MAX", -1)
    with pytest.raises(ClusterError, match="don't agree about configuration"):
        wait_until_agreed(cluster)


def test_help_and_usage_errors_match_redis_cli() -> None:
    for words in (["help"], ["nosuch"], ["check"], ["check", "127.0.0.1:1"], ["check", "nowhere"]):
        expected, code = run(["redis-cli"], ["--cluster", *words])
        assert run(OURS, ["--cluster", *words])[1] == code, words
        if words == ["help"]:
            assert run(OURS, ["--cluster", *words])[0].split() == expected.split()


class Nodes:
    """Four nodes without a cluster, and what one can do with them."""

    def __init__(self, processes: list[ServerProcess]) -> None:
        self.processes = processes
        self.addresses = [f"127.0.0.1:{process.port}" for process in processes]
        self.ids = [str(self.ask(place, "CLUSTER", "MYID"), "ascii") for place in range(len(processes))]

    def ask(self, place: int, *words: str | int) -> bytes:
        connection = self.processes[place].connect()
        reply = connection.ask(*words)
        connection.close()
        return reply if isinstance(reply, bytes) else str(getattr(reply, "text", reply)).encode()

    def run(self, *words: str) -> int:
        """Run a verb in this process."""
        return run_verb(parse(["--cluster", *words, "--cluster-yes"]))

    def judged(self) -> str:
        """Return the lines of redis-cli's check that name keys and slots; it must find nothing wrong."""
        words = ["--cluster", "check", self.addresses[0]]
        # A replica hears of a moved slot only by gossip.
        until(lambda: "don't agree" not in run(["redis-cli"], words)[0], "the nodes agree")
        text, code = run(["redis-cli"], words)
        assert code == 0, text
        return text

    def slots(self) -> list[int]:
        """Return how many slots each node has, by redis-cli."""
        text = self.judged()
        found = [re.search(rf"{address} .* (\d+) slots \|", text) for address in self.addresses]
        return [int(match[1]) if match else 0 for match in found]


@pytest.fixture(scope="module", params=["redoubt", "redis"])
def nodes(request: pytest.FixtureRequest) -> Iterator[Nodes]:
    process = server_process if request.param == "redoubt" else redis_process
    with ExitStack() as stack:
        words = ("--cluster-enabled", "yes", "--repl-diskless-sync-delay", "0")
        yield Nodes([stack.enter_context(process(*words)) for _ in range(4)])


@pytest.mark.process
@pytest.mark.differential
def test_a_cluster_is_made_changed_mended_and_saved(
    nodes: Nodes, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    first, second, third, fourth = nodes.addresses
    assert nodes.run("create", first, second) == 1  # too few
    assert nodes.run("create", first, second, third) == 0
    assert nodes.slots() == [5461, 5462, 5461, 0]
    assert nodes.run("create", first, second, third) == 1  # they are not empty any more

    # Keys from a server outside.
    with redis_process() as outside:
        connection = outside.connect()
        connection.ask("MSET", *[word for number in range(60) for word in (f"key:{number}", number)])
        source = f"127.0.0.1:{outside.port}"
        assert nodes.run("import", first, "--cluster-from", source, "--cluster-copy") == 0
        assert nodes.run("import", first, "--cluster-from", source) == 1  # the names are taken
        assert nodes.run("import", first, "--cluster-from", source, "--cluster-replace") == 0
        assert connection.ask("DBSIZE") == 0
    assert "[OK] 60 keys in 3 masters." in nodes.judged()

    assert nodes.run("add-node", fourth, first) == 0
    reshard = ("--cluster-from", "all", "--cluster-to", nodes.ids[3], "--cluster-slots", "40")
    assert nodes.run("reshard", first, *reshard) == 0
    assert nodes.slots()[3] == 40
    assert nodes.run("del-node", first, nodes.ids[3]) == 1  # it has slots
    weights = [f"{nodes.ids[3]}=0", *[f"{id_}=1" for id_ in nodes.ids[:3]]]
    assert nodes.run("rebalance", first, "--cluster-threshold", "0", "--cluster-weight", *weights) == 0
    assert sorted(nodes.slots()) == [0, 5461, 5461, 5462]

    # A move that was left half way, a slot that nobody serves and one whose keys lie at a stranger's.
    slot = int(nodes.ask(0, "CLUSTER", "KEYSLOT", "key:1"))
    owner = next(place for place in range(3) if int(nodes.ask(place, "CLUSTER", "COUNTKEYSINSLOT", slot)))
    other = (owner + 1) % 3
    nodes.ask(other, "CLUSTER", "SETSLOT", slot, "IMPORTING", nodes.ids[owner])
    nodes.ask(owner, "CLUSTER", "SETSLOT", slot, "MIGRATING", nodes.ids[other])
    nodes.ask(0, "CLUSTER", "SETSLOT", 16000, "IMPORTING", nodes.ids[2])
    for place in range(4):
        nodes.ask(place, "CLUSTER", "DELSLOTS", 77)
    assert nodes.run("check", first) == 1
    assert nodes.run("fix", first) == 0
    assert "[OK] 60 keys in" in nodes.judged()
    assert int(nodes.ask(other, "CLUSTER", "COUNTKEYSINSLOT", slot)) == 1

    assert nodes.run("backup", first, str(tmp_path)) == 0
    saved = json.loads((tmp_path / "nodes.json").read_text())
    assert {node["name"] for node in saved} >= set(nodes.ids[:3])
    assert all(path.read_bytes().startswith(b"REDIS") for path in tmp_path.glob("*.rdb"))

    capfd.readouterr()
    assert nodes.run("check", first) == 0
    assert capfd.readouterr().out.split() == nodes.judged().split()
    assert nodes.run("call", first, "DBSIZE", "--cluster-only-masters") == 0
    assert nodes.run("set-timeout", first, "6000") == 0


@pytest.mark.process
@pytest.mark.parametrize("value", ["old", "new"])
def test_fix_overwrites_a_key_of_the_slot_owner_only_on_request(value: str) -> None:
    with process_cluster.cluster(3) as servers:
        nodes = Nodes(servers)
        owner = next(place for place in range(3) if b"OK" in nodes.ask(place, "SET", "key", "old"))
        other, slot = (owner + 1) % 3, int(nodes.ask(0, "CLUSTER", "KEYSLOT", "key"))
        # A failover during MIGRATE leaves a duplicate, and an owner that knows of no migration.
        nodes.ask(other, "CLUSTER", "SETSLOT", slot, "IMPORTING", nodes.ids[owner])
        nodes.ask(owner, "MIGRATE", "127.0.0.1", servers[other].port, "key", 0, 60_000, "COPY")
        nodes.ask(owner, "SET", "key", value)
        code = nodes.run("fix", nodes.addresses[0])
        assert (code, nodes.ask(owner, "GET", "key")) == (int(value == "new"), value.encode())
        code = nodes.run("fix", nodes.addresses[0], "--cluster-replace")
        assert (code, nodes.ask(owner, "GET", "key")) == (0, b"old")
