"""Draw the steps of a seed, play a list of steps, and shrink a list that fails.

Each seed first turns off a random part of the steps and of the request forms, so that rare combinations get
their turn ("Swarm Testing", Groce and others, 2012).
"""

from __future__ import annotations

import traceback
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from itertools import combinations, pairwise, product
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Final
from unittest.mock import patch

from redoubt_operator.resource import maxmemory
from testbed.simulator.programs import programs_in
from tests.sim.life.clients import FORMS
from tests.sim.life.ending import end
from tests.sim.life.group import ROLES, Group
from tests.sim.life.group_ending import end_group
from tests.sim.life.layout import (
    TINY_MEMORY,
    Layout,
    draw_changing_layout,
    draw_copies_layout,
    draw_defaulted_layout,
    draw_growing_layout,
    draw_layout,
    draw_migrating_layout,
    draw_reinstalled_layout,
    draw_resharding_layout,
    draw_shrinking_layout,
    draw_site_layout,
    draw_synchronous_layout,
    layout_of,
)
from tests.sim.life.life import Life
from tests.sim.life.logs import log, printed_log
from tests.sim.life.script import DURATIONS, Step, Violation, parse_step
from tests.sim.life.steps import KINDS, SHARED, perform
from tests.sim.life.stories import (
    DEFAULTED_STORIES,
    GROWTH_STORIES,
    LOWERED_STORIES,
    MIGRATING_STORIES,
    REINSTALL_STORIES,
    STORIES,
    STRANDED_STORIES,
)
from tests.sim.life.volumes import SizedWorld

STEPS_MAX: Final = 12
FAULTS_MAX: Final = 7
# A fault hits a reaction that takes milliseconds, a timeout of seconds, or a state that lasts.
WAITS_MS: Final = (0, 20, 300, 1_000, 2_500, 2_500, 4_000, 5_500, 18_000)
LAST_WAITS_MS: Final = (300, 4_000, 18_000)
# Further waits of a run are short, which bounds its cost.
WAITED_MS_MAX: Final = 40_000
# Every reaction depends on the state of the operator, so many runs begin with one of these steps.
OPENINGS: Final = ("stop-operator", "stop-operator", "stop-api", "move-leader", "switch-over")
OPENING_SHARE: Final = 0.3
# Most rules of a failover matter only for a second fault in the same shard, which chance rarely draws.
DOUBLE_FAULT_SHARE: Final = 0.2
WEAKENINGS: Final = ("lag", "lag", "lag", "stop-operator", "stop-operator", "isolate", "power-off", "freeze")
STRIKES: Final = (
    "kill",
    "kill",
    "kill",
    "power-off",
    "power-off",
    "isolate",
    "switch-over",
    "delete-pod",
    "lose-node",
)
# A partial partition needs several cut links of one machine, and no other fault that explains a loss.
CUT_LINKS_SHARE: Final = 0.4
# The seeds from here on change the number of shards. Half of their steps are operations, and half are faults.
RESHARDING_SEED_MIN: Final = 1_000_000
# The seeds from here on also have a standby site.
SITE_SEED_MIN: Final = 2_000_000
# The seeds from here on also change the spec and the namespace, and draw every other kind of step.
CHANGE_SEED_MIN: Final = 3_000_000
CHANGES: Final = (
    *("set-persistence", "set-persistence", "set-storage", "set-storage", "set-topology", "set-durability"),
    *("set-replicas", "set-memory", "restart", "restart", "revert", "revert", "recreate", "recreate"),
    *("limit-range", "quota"),
    *["calm-down"] * 4,
    *["switch-sites"] * 6,
)
# The seeds from here on have an administrator, an audit of the copies at up to three sites, or a migration.
WIDE_SEED_MIN: Final = 4_000_000
WIDE_LAYOUTS: Final = (*[draw_synchronous_layout] * 3, *[draw_copies_layout] * 4, draw_migrating_layout)
# The seeds from here on are paused, lose the nodes of job Pods, and are recreated with another spec.
REINSTALL_SEED_MIN: Final = 5_000_000
# The seeds from here on need the autoscaler while a node is lost.
GROWTH_SEED_MIN: Final = 6_000_000
# The seeds from here on repeat a run of an earlier family, in which Kubernetes notices each lost machine.
NOT_READY_SEED_MIN: Final = 7_000_000
EVICTION_SHARE: Final = 0.3
# The seeds from here on shrink while a volume is stranded or a migration runs.
SHRINKING_SEED_MIN: Final = 8_000_000
# The seeds from here on restart all members under a LimitRange that is too low, with a volatile policy.
DEFAULTED_SEED_MIN: Final = 9_000_000
PLAIN_SHARE: Final = 0.7  # Such a story gets no optional arguments.
STORY_SHARE: Final = 0.6
SCALE_ALL_SHARE: Final = 0.6  # Otherwise one site scales alone.
STORY_WAITS_MS: Final = (0, 10, 150, 400, 1_000, 2_200, 2_200, 6_000)
# The share of the administrator's runs that begin without an operator, and of those that end the mode.
NO_OPERATOR_SHARE: Final = 0.6
END_OF_MODE_SHARE: Final = 0.2
END_OF_MODE: Final = ("repair", "wait for=12s", "set-durability durability=asynchronous", "wait for=2s")
# A pipeline waits for its verdict. Otherwise the next step hits the change midway.
AWAIT_SHARE: Final = 0.5
# A spec without a memory limit often relies on a LimitRange.
LIMIT_RANGE_SHARE: Final = 0.4
# Some of those specs lose most of their memory.
LOWERED_SHARE: Final = 0.25
HIBERNATION_SHARE: Final = 0.5  # Of the runs with these stories.
LOWERED_WAITS_MS: Final = (300, 2_500, 8_000, 14_000, 14_000)
# These seeds give every kind the same chance, so that the rare kinds also meet each other.
UNIFORM_SHARE: Final = 0.2
RESHARDING_OPERATIONS: Final = (
    *("scale", "scale", "scale", "keys", "keys", "hibernate"),
    *["fill"] * 5,
    *["back-up"] * 6,
    *("restore", "restore", "restore", "restore", "evict-jobs"),
    *("cut-sites", "cut-sites", "scale-site", "scale-site"),
)
RESHARDING_FAULTS: Final = (
    *("kill", "kill", "kill", "power-off", "freeze", "isolate", "stall-disk"),
    *("delete-pod", "switch-over", "save", "stop-operator", "outdate-status"),
)
# `isolate` cuts a machine off from its own site, but not from the standby.
SITE_FAULTS: Final = (*RESHARDING_FAULTS, *["isolate"] * 5)
# A resharding of a small dataset takes one to three seconds.
RESHARDING_WAITS_MS: Final = (300, 700, 1_000, 1_500, 2_500, 6_000, 6_000, 6_000, 6_000)
# A restore and retention need an earlier backup, which a schedule usually has.
EARLIER_BACKUP_SHARE: Final = 0.7
# The arguments that shrinking tries to leave out.
OPTIONAL: Final = (
    *("dataset", "tiebreaker", "durability", "zones", "scope", "only", "at", "for"),
    *("autoscaling", "backup", "as", "claim", "backups", "cascade", "surge", "compression", "live", "others"),
    "policy",
)
SEARCHED_SEEDS_MAX: Final = 50_000
DRAWN: Final = [name for name, kind in KINDS.items() if kind.weight]


@dataclass
class Outcome:
    """The output of each step that ran, then of the ending, and the check that failed."""

    outputs: list[list[str]] = field(default_factory=list)
    violation: Violation | None = None
    deliveries: int = 0
    overlap: int = 0  # The most faults that were active at once.


def draw(seed: int) -> list[Step]:
    """Return the steps of a seed. The first one is `cluster`."""
    random = Random(f"life {seed}")
    if seed >= DEFAULTED_SEED_MIN:
        return _draw_stories(random, draw_defaulted_layout(random, seed), DEFAULTED_STORIES)
    if seed >= SHRINKING_SEED_MIN:
        layout = draw_shrinking_layout(random, seed)
        return _draw_stories(random, layout, MIGRATING_STORIES if layout.source else STRANDED_STORIES)
    if seed >= NOT_READY_SEED_MIN:
        return _draw_not_ready(random)
    if seed >= GROWTH_SEED_MIN:
        return _draw_stories(random, draw_growing_layout(random, seed), GROWTH_STORIES)
    if seed >= REINSTALL_SEED_MIN:
        return _draw_stories(random, draw_reinstalled_layout(random, seed), REINSTALL_STORIES)
    if seed >= WIDE_SEED_MIN:
        return _draw_stories(random, random.choice(WIDE_LAYOUTS)(random, seed), STORIES)
    if seed >= CHANGE_SEED_MIN:
        layout = draw_changing_layout(random, seed)
        if layout.memory == "none" and (own := Random(f"small pods {seed}")).random() < LOWERED_SHARE:
            return _draw_lowered_limit(own, layout)
        return _draw_changes(random, layout)
    if seed >= SITE_SEED_MIN:
        return _draw_resharding(random, draw_site_layout(random, seed))
    if seed >= RESHARDING_SEED_MIN:
        return _draw_resharding(random, draw_resharding_layout(random, seed))
    layout = draw_layout(random, seed)
    forms = ",".join(random.sample(FORMS, random.choice((1, 1, 1, 2, len(FORMS)))))
    modes = random.choice((["busy"], ["busy"], ["busy", "busy", "idle", "deleting"], ["idle", "deleting"]))
    steps, waited_ms, mode = [layout.step()], 0, ""
    names, repeat_share = _draw_names(random, layout), random.choice((0.0, 0.3, 0.8))
    if layout.replicas and (own := Random(f"double fault {seed}")).random() < DOUBLE_FAULT_SHARE:
        steps += [Step("workload", {"mode": "busy", "forms": forms}), *_draw_double_fault(own, layout)]
        names = [one for one in names[:2] if own.random() < 0.3]
    elif _has_bridge(layout) and (own := Random(f"cut links {seed}")).random() < CUT_LINKS_SHARE:
        return [*steps, Step("workload", {"mode": "busy", "forms": forms}), *_draw_cut_links(own, layout)]
    for number, name in enumerate(names):
        if (drawn := random.choice(modes)) != mode:
            mode = drawn
            steps.append(Step("workload", {"mode": mode, "forms": forms}))
        steps.append(_draw_step(random, name, layout, number > 0 and random.random() < repeat_share))
        waits_ms = (*WAITS_MS, *[KINDS[name].reaction_ms] * 5)
        if waited_ms > WAITED_MS_MAX or (name in OPENINGS and not number):
            waits_ms = WAITS_MS[:5]
        elif number == len(names) - 1:
            waits_ms = (*LAST_WAITS_MS, KINDS[name].reaction_ms)
        if wait_ms := _vary(random, random.choice(waits_ms)):
            steps.append(Step("wait", {"for": wait_ms}))
            waited_ms += wait_ms
    return steps


def _draw_not_ready(random: Random) -> list[Step]:
    """Draw a run with a power failure, and mark the Nodes after each wait that follows one."""
    first, drawn = random.randrange(0, NOT_READY_SEED_MIN, RESHARDING_SEED_MIN), list[Step]()
    while all(one.name != "power-off" for one in drawn):
        drawn = draw(first + random.randrange(RESHARDING_SEED_MIN))
    steps = drawn[:1]
    for before, step in pairwise(drawn):
        steps.append(step)
        if before.name == "power-off" and step.name == "wait":
            site = {"in": before.word("in")} if before.word("in") else {}
            eviction = {"evict": "yes"} if random.random() < EVICTION_SHARE else {}
            steps += [Step("mark-not-ready", site | eviction), Step("wait", {"for": _vary(random, 3_000)})]
    return steps


def _draw_resharding(random: Random, layout: Layout) -> list[Step]:
    operations = [name for name in RESHARDING_OPERATIONS if KINDS[name].applies(layout)]
    faults = random.sample(SITE_FAULTS if layout.standby else RESHARDING_FAULTS, random.choice((1, 2, 4)))
    forms = ",".join(random.sample(FORMS, random.choice((1, 2))))
    modes = random.choice((["idle"], ["idle"], ["busy"], ["busy", "idle", "deleting"]))
    steps, mode = [layout.step()], ""
    if layout.backups and random.random() < EARLIER_BACKUP_SHARE:
        steps += [Step("back-up"), Step("wait", {"for": 3_000})]
    for _ in range(random.choice((3, 4, 5, 7, 9))):
        if (drawn := random.choice(modes)) != mode:
            mode = drawn
            steps.append(Step("workload", {"mode": mode, "forms": forms}))
        step = _draw_step(random, random.choice(random.choice((operations, faults))), layout, False)
        if "for" in KINDS[step.name].choices and step.name != "kill" and "for" not in step.arguments:
            step = Step(step.name, {**step.arguments, "for": 4_000})  # A lasting fault stops every operation.
        steps += [step, Step("wait", {"for": _vary(random, random.choice(RESHARDING_WAITS_MS))})]
    return steps


def _draw_changes(random: Random, layout: Layout) -> list[Step]:
    """Draw the steps from a few changes, a few operations and a few faults."""

    def swarm(names: Iterable[str], sizes: tuple[int, ...]) -> list[str]:
        allowed = [name for name in names if KINDS[name].applies(layout)]
        return random.choices(allowed, k=random.choice(sizes))

    changes = swarm(CHANGES, (2, 3, 4, 12))
    has_limit_range = layout.memory == "none" and random.random() < LIMIT_RANGE_SHARE
    if has_limit_range or "limit-range" in changes:  # A LimitRange affects only new Pods.
        changes.append("restart")
    if "switch-sites" in changes:  # Only these writes reach the other site.
        changes.append("keys")
    if "recreate" in changes:  # Only an earlier mode leaves files behind.
        changes.append("set-persistence")
    faults = swarm([name for name in DRAWN for _ in range(min(KINDS[name].weight, 3))], (1, 2, 6))
    groups = [changes, changes, *random.choice(([], [faults], [faults], [faults] * 2, [faults] * 3))]
    groups += [swarm(RESHARDING_OPERATIONS, (1, 2, 6))] * random.choice((0, 1, 1, 2))
    forms = ",".join(random.sample(FORMS, random.choice((1, 2))))
    modes = random.choice((["busy"], ["busy"], ["idle"], ["busy", "idle", "deleting"]))
    steps, mode, count = [layout.step()], "", random.choice((3, 4, 5, 7, 9))
    if random.random() < UNIFORM_SHARE:
        groups, count = [sorted(_drawable(layout))], STEPS_MAX
    if has_limit_range:
        steps.append(_draw_step(random, "limit-range", layout, False))
    for _ in range(count):
        if (drawn := random.choice(modes)) != mode:
            mode = drawn
            steps.append(Step("workload", {"mode": mode, "forms": forms}))
        step = _draw_step(random, random.choice(random.choice(groups)), layout, False)
        if "for" in KINDS[step.name].choices and KINDS[step.name].is_fault and step.name != "kill":
            step = Step(step.name, {"for": 6_000, **step.arguments})  # A lasting fault stops every change.
        wait = Step("wait", {"for": _vary(random, random.choice(RESHARDING_WAITS_MS))})
        is_awaited = step.name in CHANGES and random.random() < AWAIT_SHARE
        steps += [step, Step("await")] if is_awaited else [step]
        steps += [wait] * (not is_awaited or random.random() < AWAIT_SHARE)
    return steps


def _draw_lowered_limit(random: Random, layout: Layout) -> list[Step]:
    """Lower the LimitRange, and draw a few `LOWERED_STORIES`. The ending corrects the LimitRange."""
    steps = [layout.step(), Step("limit-range", {"memory": TINY_MEMORY}), Step("wait", {"for": 2_000})]
    for story in random.choices(LOWERED_STORIES, k=random.choice((1, 2, 3))):
        for step in _tell(random, [parse_step(line) for line in story.split(", ")], layout):
            wait_ms = _vary(random, step.number("then", random.choice(LOWERED_WAITS_MS)))
            steps += [step.without("then"), *[Step("wait", {"for": wait_ms})] * bool(wait_ms)]
    if layout.can_hibernate and random.random() < HIBERNATION_SHARE:
        steps += [_draw_step(random, "hibernate", layout, False), Step("wait", {"for": 8_000})]
    return steps


def _draw_stories(random: Random, layout: Layout, texts: Sequence[str]) -> list[Step]:
    """Draw a few stories between a few other kinds of steps."""
    stories = [[parse_step(line) for line in story.split(", ")] for story in texts]
    stories = [story for story in stories if all(KINDS[one.name].applies(layout) for one in story)]
    others, count = sorted(_drawable(layout)), STEPS_MAX
    if random.random() < UNIFORM_SHARE:
        stories = []
    else:
        others = random.choices(others, [KINDS[name].weight + 1 for name in others], k=3)
        count = random.choice((2, 3, 4, 5))
    plot = []
    if layout.administrator == "on" and random.random() < NO_OPERATOR_SHARE:
        plot.append(Step(random.choice(("stop-operator", "unmanage"))))
    for _ in range(count):
        is_story = bool(stories) and random.random() < STORY_SHARE
        plot += _tell(random, random.choice(stories) if is_story else [Step(random.choice(others))], layout)
        plot += [Step("repair")] * (is_story and random.random() < STORY_SHARE)
    workload = {"mode": random.choice(("busy", "busy", "deleting")), "forms": random.choice(FORMS)}
    steps = [layout.step(), Step("workload", workload)]
    for step in plot[:STEPS_MAX]:
        wait_ms = step.number("then", random.choice((*STORY_WAITS_MS, KINDS[step.name].reaction_ms)))
        steps += [step.without("then"), *[Step("wait", {"for": _vary(random, wait_ms)})] * bool(wait_ms)]
    if layout.administrator == "on" and random.random() < END_OF_MODE_SHARE:
        steps += map(parse_step, END_OF_MODE)
    return steps


def _tell(random: Random, story: list[Step], layout: Layout) -> list[Step]:
    """Draw the arguments that a story leaves open. Its steps share their shard and their site."""
    shard, steps = random.randrange(layout.shards + 1), []
    roles = {"": random.choice(("primary", *ROLES[: layout.sites])), "primary": "primary"}
    roles["standby"] = random.choice(ROLES[1 : max(2, layout.sites)])
    is_plain = len(story) > 1 and random.random() < PLAIN_SHARE
    for given in story:
        drawn, choices = (
            _draw_step(random, given.name, layout, False).without("shard"),
            KINDS[given.name].choices,
        )
        arguments = {
            name: one for name, one in drawn.arguments.items() if not is_plain or None not in choices[name]
        }
        arguments |= given.arguments
        if "on" in arguments and shard:
            arguments["shard"] = shard
        is_shared = given.name in SHARED and (given.name != "scale" or random.random() < SCALE_ALL_SHARE)
        if layout.sites and not is_shared:
            arguments["in"] = roles[given.word("in")]
        steps.append(Step(given.name, arguments))
    return steps


def _draw_double_fault(random: Random, layout: Layout) -> list[Step]:
    """Weaken what a failover depends on, and then strike while that fault lasts."""
    first = _draw_step(random, random.choice(WEAKENINGS), layout, False).without("for").without("shard")
    second = _draw_step(random, random.choice(STRIKES), layout, False).without("shard")
    if KINDS[first.name].has_victim:
        first = Step(first.name, {**first.arguments, "on": "replica"})
        if second.name != "switch-over":
            second = Step(second.name, {**second.arguments, "on": "master"})
    steps = []
    for step, waits_ms in ((first, (2_500, 6_000, KINDS[first.name].reaction_ms)), (second, (4_000, 12_000))):
        steps += [step, Step("wait", {"for": _vary(random, random.choice(waits_ms))})]
    return steps


def _has_bridge(layout: Layout) -> bool:
    """Return whether a machine can lose two links, and still keep a majority and a witness."""
    return layout.replicas > 0 and layout.shards > 2 and len(layout.zones) > 3


def _draw_cut_links(random: Random, layout: Layout) -> list[Step]:
    """Cut the machine of a master off from a replica, and then from further machines."""
    steps = [Step("cut-link", {"on": "master", "shard": random.randrange(layout.shards)})]
    for peer in random.sample(range(1, len(layout.zones) - 1), len(layout.zones) // 2 - 1):
        steps += [Step("wait", {"for": _vary(random, 8_000)}), Step("cut-link", {"on": "same", "peer": peer})]
    return [*steps, Step("wait", {"for": _vary(random, 18_000)})]


def _draw_names(random: Random, layout: Layout) -> list[str]:
    allowed = [name for name in DRAWN if KINDS[name].applies(layout)]
    weights = [KINDS[name].weight for name in allowed]
    size = random.choice((2, 3, 4, 6, 9, None))
    swarm = allowed if size is None else random.choices(allowed, weights, k=size)
    names = [random.choice(OPENINGS)] if random.random() < OPENING_SHARE else []
    for _ in range(random.choice((2, 2, 3, 3, 4, 5, 7, 9, STEPS_MAX - 1))):
        since_repair = " ".join(names).rpartition("repair")[2].split()
        faults = sum(KINDS[name].is_fault for name in since_repair)
        names.append("repair" if faults == FAULTS_MAX else random.choice(swarm))
    return names


def _draw_step(random: Random, name: str, layout: Layout, repeats_victim: bool) -> Step:
    arguments: dict[str, str | int] = {}
    for argument, choices in KINDS[name].choices.items():
        if (value := random.choice(choices)) is not None:
            arguments[argument] = _vary(random, int(value)) if argument in DURATIONS else value
    if arguments.get("on") == "replica2" and layout.replicas < 2:
        arguments["on"] = "replica"
    if repeats_victim and len(KINDS[name].choices.get("on", ())) > 1:
        arguments["on"] = "same"
    elif "on" in arguments and (shard := random.choice((0, random.randrange(layout.shards)))):
        arguments["shard"] = shard
    return Step(name, arguments)


def _vary(random: Random, duration_ms: int) -> int:
    return int(round(duration_ms * random.uniform(0.6, 1.4), -2 if duration_ms >= 1_000 else 0))


def play(steps: list[Step], uses_porcupine: bool = False) -> Outcome:
    """Run the steps and the ending."""
    layout, outcome = layout_of(steps[0]), Outcome([[]])
    with (
        SizedWorld(layout.seed, is_full=layout.dataset == "full") as world,
        printed_log(world),
        # The smallest maxmemory of a real Pod needs more data than a run can afford.
        patch.object(maxmemory, "MAXMEMORY_SMALLEST_BYTES", 1),
        programs_in(world) if layout.source else nullcontext(),
        TemporaryDirectory(prefix="redoubt-life-") as claims,
    ):
        try:
            group = Group(layout, world, Path(claims)) if layout.sites else None
            life = group.primary if group else Life(layout, world, Path(claims))
            if group is None:
                life.start()
            # A master without a proxy still has its lease, but no client can reach that master.
            # A master that an administrator has replaced still runs writes, but acknowledges none.
            if all(one.name not in ("stop-proxy", "promote") for one in steps):
                life.cluster.invariants.watch_writers()
                world.watchers += [group.check_one_writer] if group else []
            for step in steps[1:]:
                outcome.outputs.append(life.output)
                log.info("STEP %s", step)
                acting = group.primary if group else life
                acting.output = life.output
                perform(acting, step)
                life.output = []
                active = [one for peer in life.disturbances.peers for one in peer.active()]
                outcome.overlap = max(outcome.overlap, sum(KINDS[one.step.name].is_fault for one in active))
            outcome.outputs.append(life.output)
            if group is None:
                end(life, uses_porcupine)
            else:
                end_group(life, group)
        except Violation as violation:
            outcome.violation = violation
        except AssertionError as error:
            outcome.violation = Violation("invariant", str(error))
        except Exception:
            outcome.violation = Violation("exception", " ".join(traceback.format_exc(-3).split()))
        outcome.deliveries = world.deliveries
    return outcome


def shrink(steps: list[Step], violation: Violation) -> list[Step]:
    """Remove steps, and then arguments, for as long as the same check fails."""

    def try_instead(at: int, *others: Step) -> bool:
        nonlocal steps
        simpler = [*steps[:at], *others, *steps[at + 1 :]]
        found = play(simpler).violation
        if found is None or found.check != violation.check:
            return False
        steps = simpler
        return True

    # Waits go last, because most of them only matter for the step before.
    for is_wait in (False, True):
        for at in reversed(range(1, len(steps))):
            if (steps[at].name == "wait") == is_wait:
                try_instead(at)
    for at in range(len(steps)):
        for name in OPTIONAL:
            if name in steps[at].arguments and steps[at].name != "wait":
                try_instead(at, steps[at].without(name))
    return steps


def undrawn_pairs(runs: Sequence[list[Step]]) -> list[tuple[str, str]]:
    """Return each pair of steps of which no run has the second after the first, without a repair between.

    Only the steps count that the families of these runs can draw, and only the pairs that one layout allows.
    """
    layouts = {replace(layout_of(steps[0]), seed=0) for steps in runs}
    missing = {pair for names in {_drawable(one) for one in layouts} for pair in product(names, repeat=2)}
    return sorted(missing.difference(*map(pairs_of, runs)))


def completing_seeds(seeds: Sequence[int]) -> list[int]:
    """Return the next seeds of the same family that draw the pairs which these seeds leave out."""
    missing, found = set(undrawn_pairs([draw(one) for one in seeds])), []
    for seed in range(seeds[-1] + 1, seeds[-1] + SEARCHED_SEEDS_MAX):
        if not missing:
            break
        if new := missing & pairs_of(draw(seed)):
            missing -= new
            found.append(seed)
    return found


def pairs_of(steps: list[Step]) -> set[tuple[str, str]]:
    periods = " ".join(one.name for one in steps).split("repair")
    return {pair for period in periods for pair in combinations(period.split(), 2)}


def _drawable(layout: Layout) -> frozenset[str]:
    names = DRAWN
    if layout.reshards:
        names = [*RESHARDING_OPERATIONS, *([*DRAWN, *CHANGES] if layout.may_change else RESHARDING_FAULTS)]
    if "on" in (layout.administrator, layout.copies) or layout.source:
        names += [line.split()[0] for story in (*STORIES, "unmanage") for line in story.split(", ")]
    if layout.reinstalls == "on":
        names += [line.split()[0] for story in REINSTALL_STORIES for line in story.split(", ")]
    return frozenset(name for name in names if name != "repair" and KINDS[name].applies(layout))
