"""A sample of the simulation in `life/`, and tests of the simulation itself.

`python -m tests.sim.life --seeds 3000` is the long run.
"""

from __future__ import annotations

from itertools import combinations, product
from pathlib import Path

import pytest

from redoubt.resp.replies import encode_command
from redoubt.state.server import ServerState
from testbed.simulator.sockets import SocketWorld
from testbed.simulator.timed import POINTS
from tests.effort import effort
from tests.marks import SLOW_MODULE
from tests.sim.life import runs
from tests.sim.life.audit import tokens_in
from tests.sim.life.broken_rules import ROOT
from tests.sim.life.clients import Clients
from tests.sim.life.cluster import Cluster
from tests.sim.life.layout import Layout, layout_of
from tests.sim.life.life import Life
from tests.sim.life.model import SHAPES, Journal, Write
from tests.sim.life.rules_to_break import ALL_RULES, BrokenRule
from tests.sim.life.runs import (
    CHANGE_SEED_MIN,
    DEFAULTED_SEED_MIN,
    FAULTS_MAX,
    GROWTH_SEED_MIN,
    NOT_READY_SEED_MIN,
    REINSTALL_SEED_MIN,
    RESHARDING_FAULTS,
    RESHARDING_SEED_MIN,
    SHRINKING_SEED_MIN,
    SITE_SEED_MIN,
    WIDE_SEED_MIN,
    Outcome,
    completing_seeds,
    draw,
    play,
    shrink,
    undrawn_pairs,
)
from tests.sim.life.script import Step, Violation, parse_step
from tests.sim.life.steps import KINDS, perform
from tests.sim.life.volumes import SizedWorld

pytestmark = SLOW_MODULE
PAIR = Layout(topology="Replicated", shards=1)
LONG_RUN = range(3_000)
WIDE_SAMPLE = [WIDE_SEED_MIN + one for one in (7, 43, 113, 241, 333, 514, 790)]
REINSTALL_SAMPLE = [REINSTALL_SEED_MIN + one for one in (12, 19, 25)]
LOST_NODE_SAMPLE = [GROWTH_SEED_MIN, NOT_READY_SEED_MIN + 279]


@pytest.mark.parametrize("seed", [*range(1, 5), *(RESHARDING_SEED_MIN + one for one in (2, 8, 13))])
def test_a_random_life_passes_all_checks(seed: int) -> None:
    assert play(draw(seed)).violation is None


@pytest.mark.parametrize("seed", [CHANGE_SEED_MIN + one for one in (3, 7, 31, 62)])
def test_a_random_life_with_changes_of_the_spec_passes_all_checks(seed: int) -> None:
    assert play(draw(seed)).violation is None


@pytest.mark.parametrize("seed", WIDE_SAMPLE)
def test_a_life_with_an_administrator_several_sites_or_a_migration_passes_all_checks(seed: int) -> None:
    assert play(draw(seed), uses_porcupine=True).violation is None


@pytest.mark.parametrize("seed", REINSTALL_SAMPLE)
def test_a_life_with_pauses_lost_job_pods_and_recreations_passes_all_checks(seed: int) -> None:
    assert play(draw(seed)).violation is None


@pytest.mark.parametrize(
    "seed", [*LOST_NODE_SAMPLE, *(NOT_READY_SEED_MIN + one for one in effort(test=(), proof=(221, 385_010)))]
)
def test_a_life_whose_data_grows_while_a_node_is_lost_passes_all_checks(seed: int) -> None:
    assert play(draw(seed)).violation is None


@pytest.mark.parametrize("seed", [*(SHRINKING_SEED_MIN + one for one in (14, 26)), DEFAULTED_SEED_MIN])
def test_a_life_that_is_to_shrink_before_its_data_is_known_passes_all_checks(seed: int) -> None:
    assert play(draw(seed)).violation is None


def test_the_sample_has_every_step_that_only_the_last_families_draw() -> None:
    earlier = {one.name for seed in range(500) for one in draw(CHANGE_SEED_MIN + seed)}
    sampled = {
        one.name for seed in (*WIDE_SAMPLE, *REINSTALL_SAMPLE, *LOST_NODE_SAMPLE) for one in draw(seed)
    }
    assert KINDS.keys() - earlier - sampled == {"observe"}


def test_a_migration_repeats_exactly_although_its_tool_has_threads() -> None:
    steps = draw(WIDE_SAMPLE[0])
    assert layout_of(steps[0]).source
    assert play(steps).deliveries == play(steps).deliveries


def test_the_long_run_with_changes_draws_every_pair_of_all_steps() -> None:
    seeds = range(CHANGE_SEED_MIN, CHANGE_SEED_MIN + 2_000)
    drawn = [draw(seed) for seed in (*seeds, *completing_seeds(seeds))]
    assert undrawn_pairs(drawn) == []


def test_the_long_run_draws_every_pair_of_steps_and_overlaps_seven_faults() -> None:
    drawn = [draw(seed) for seed in LONG_RUN]
    periods = [
        part.split() for steps in drawn for part in " ".join(one.name for one in steps[1:]).split("repair")
    ]
    assert undrawn_pairs(drawn) == []
    assert max(sum(KINDS[name].is_fault for name in names) for names in periods) == FAULTS_MAX


@pytest.mark.parametrize(
    ("first", "operations"),
    [
        (RESHARDING_SEED_MIN, {"scale", "keys", "hibernate", "fill", "back-up", "restore", "evict-jobs"}),
        (SITE_SEED_MIN, {"scale", "keys", "hibernate", "scale-site", "cut-sites"}),
    ],
)
def test_the_long_run_draws_every_pair_of_operations_and_faults(first: int, operations: set[str]) -> None:
    names = operations | set(RESHARDING_FAULTS)
    drawn = [[one.name for one in draw(first + seed)] for seed in LONG_RUN]
    assert set(product(names, repeat=2)) - {pair for one in drawn for pair in combinations(one, 2)} == set()


def test_a_pair_with_a_repair_between_its_steps_is_not_drawn() -> None:
    missing = undrawn_pairs([[Step("cluster"), Step("kill"), Step("lag"), Step("repair"), Step("drain")]])
    assert ("kill", "lag") not in missing
    assert {("lag", "kill"), ("lag", "drain")} <= set(missing)


def test_steps_survive_their_text_form() -> None:
    for seed in (
        *range(50),
        *(first + one for first in (CHANGE_SEED_MIN, WIDE_SEED_MIN, REINSTALL_SEED_MIN) for one in range(50)),
    ):
        steps = draw(seed)
        assert [parse_step(str(one)) for one in steps] == steps
        assert layout_of(steps[0]).step() == steps[0]


def test_shrinking_keeps_only_what_the_same_check_needs(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_after_kill(steps: list[Step]) -> Outcome:
        is_killed = any(one.name == "kill" and one.word("scope") for one in steps)
        return Outcome(violation=Violation("loss" if is_killed else "recovery", ""))

    monkeypatch.setattr(runs, "play", fail_after_kill)
    lines = ["cluster zones=ab", "lag", "wait for=1s", "kill scope=shard for=2s", "drain"]
    fewest = shrink([parse_step(one) for one in lines], Violation("loss", ""))
    assert list(map(str, fewest)) == ["cluster", "kill scope=shard"]


@pytest.mark.parametrize("rule", ALL_RULES, ids=lambda rule: rule.name)
def test_a_broken_rule_still_applies_to_the_source(rule: BrokenRule) -> None:
    source = (ROOT / rule.path).read_text()
    assert source.count(rule.old) == 1
    compile(source.replace(rule.old, rule.new), rule.path, "exec")


# The simulator.


@pytest.mark.parametrize("point", POINTS)
def test_a_frozen_master_has_done_only_the_work_before_its_point(point: str) -> None:
    with SocketWorld(0) as world:
        cluster, replies = Cluster(PAIR, world), []
        master, (replica,) = cluster.master_of(0), cluster.replicas_of(0)
        connection = Clients(cluster).connect(master)
        world.run(10)
        world.freeze(master, point)
        connection.send([[b"APPEND", b"key", b"x"]], replies.append)
        world.run(1_000)
        has_key = [len(cluster.cluster(one).state.keyspaces[0]) == 1 for one in (master, replica)]
        assert has_key == [point not in ("idle", "command"), point in ("check", "replies")]
        assert replies == []
        world.thaw(master)
        world.run(100)
        assert replies == [[1]]


def test_a_slow_command_takes_its_time_on_the_master_and_again_on_the_replica() -> None:
    with SocketWorld(0) as world:
        cluster = Cluster(PAIR, world)
        began_ms = world.now_ms
        assert Clients(cluster).ask(cluster.master_of(0), [[b"DECRBY", b"key", b"700"]]) == [-700]
        answered_ms = world.now_ms - began_ms
        keyspace = cluster.cluster(cluster.replicas_of(0)[0]).state.keyspaces[0]
        world.run_until(lambda: len(keyspace) == 1, 1_000)
        assert (answered_ms // 100, (world.now_ms - began_ms) // 100) == (7, 14)


def test_a_killed_server_resets_the_connections_that_it_has_not_accepted() -> None:
    with SocketWorld(0) as world:
        master = Cluster(PAIR, world).master_of(0)
        world.freeze(master)
        end = world.connect(master)
        world.run(10)
        world.kill(master)
        world.run(10)
        assert end.is_closed


def test_the_steps_of_an_administrator_take_effect(tmp_path: Path) -> None:
    text = "cluster shards=1 durability=synchronous resharding=on changes=on administrator=on volatile=on"
    with SizedWorld(0) as world:
        life = Life(layout_of(parse_step(text)), world, tmp_path)
        life.start()

        def servers_after(*lines: str) -> list[ServerState]:
            for line in lines:
                perform(life, parse_step(line))
            return [life.cluster.cluster(one).state for one in life.cluster.addresses()]

        assert any(one.statistics.evicted_keys for one in servers_after("evict", "wait for=500ms", "evict"))
        servers = servers_after("scale shards=2", "await-switch")
        assert any(one.cluster.migrations.is_source_switching() for one in servers)
        servers = servers_after("wait for=6s", "unmanage", "misconfigure", "kill", "wait for=2s")
        assert not any(one.config.await_role for one in servers)
        assert sorted(one.config.synchronous_replicas for one in servers) == [0, 1, 1, 1]


# The model.


def acknowledged(journal: Journal, write: Write) -> Write:
    write.attempts, write.position = 1, 5 * (len(journal.acknowledged) + 1)
    journal.acknowledge(write)
    return write


def test_the_model_finds_lost_repeated_and_refused_writes() -> None:
    journal = Journal(0, "a")
    first, second = (acknowledged(journal, journal.new_write(SHAPES[0])) for _ in range(2))
    refused = journal.new_write(SHAPES[0])
    refused.attempts, refused.is_refused = 1, True
    assert journal.check_history(first.token + second.token) == []
    assert journal.check_history(first.token) == [second]
    for tail, text in ((first.token, "twice"), (refused.token, "refused")):
        with pytest.raises(Violation, match=text):
            journal.check_history(first.token + second.token + tail)
    with pytest.raises(Violation, match="reordered"):
        journal.check_history(second.token + first.token)


def test_the_model_finds_half_a_transaction_and_a_key_that_returns() -> None:
    journal = Journal(0, "a")
    created = acknowledged(journal, journal.new_write(SHAPES[0]))
    deleted = acknowledged(journal, journal.new_write(None, created.key))
    assert journal.check_keys(created.token, {created.key}, False) == {created.key: SHAPES[0]}
    assert journal.check_keys(created.token + deleted.token, set(), False) == {}
    with pytest.raises(Violation, match="but not its key"):
        journal.check_keys(created.token, set(), False)
    with pytest.raises(Violation, match="deleted or lost key"):
        journal.check_keys(created.token + deleted.token, {created.key}, False)


def test_the_audit_counts_no_write_in_the_torn_tail_of_an_aof():
    whole = b"#note\r\n" + encode_command([b"APPEND", b"journal", b"first"])
    unit = b"".join(map(encode_command, ([b"MULTI"], [b"APPEND", b"journal", b"later"], [b"EXEC"])))
    assert {tokens_in(whole + unit[:end]) for end in range(len(unit))} == {b"first"}
    assert tokens_in(whole + unit) == b"firstlater"
