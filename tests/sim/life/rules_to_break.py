"""The rules that `broken_rules.py` breaks, by the family of seeds that must notice."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from tests.sim.life.runs import (
    CHANGE_SEED_MIN,
    DEFAULTED_SEED_MIN,
    GROWTH_SEED_MIN,
    NOT_READY_SEED_MIN,
    REINSTALL_SEED_MIN,
    SHRINKING_SEED_MIN,
    WIDE_SEED_MIN,
)

GATE: Final = "server/redoubt/cluster/failover/write_gate.py"
LEASE: Final = "server/redoubt/cluster/failover/witness_lease.py"
CLUSTER: Final = "server/redoubt/cluster/"
REPLICATION: Final = "server/redoubt/replication/"
SYNCHRONOUS: Final = CLUSTER + "synchronous/"
SITES: Final = "server/redoubt/sites/"
PLAN: Final = "operator/redoubt_operator/plan/"
PLANNER: Final = PLAN + "failover/"


@dataclass(frozen=True, slots=True)
class BrokenRule:
    """The replacement of a text that occurs once in a file."""

    name: str
    path: str
    old: str
    new: str
    seed: int = 0


RULES: Final = (
    # The write gate and the lease.
    BrokenRule("scripts-pass-the-gate", GATE, "return WRITE | MAY_REPLICATE |", "return WRITE |"),
    BrokenRule("late-replies-leave", GATE, "late.hold()", "pass", seed=1738),
    BrokenRule("held-replies-survive-a-demotion", GATE, "if myself.is_replica:\n", "if False:\n", seed=1738),
    BrokenRule(
        "the-gate-stays-closed", GATE, "if not self.is_closed:\n            return\n", "return\n", seed=2307
    ),
    BrokenRule(
        "the-lease-never-ends", LEASE, "_MS) + WITNESS_LEASE_MS", "_MS) + 100 * WITNESS_LEASE_MS", seed=95
    ),
    BrokenRule(
        "witnesses-revoke-at-once", LEASE, "node.created_ms) > REVOKED_MS", "node.created_ms) >= 0", seed=95
    ),
    BrokenRule(
        "a-refusal-releases-new-clients",
        LEASE,
        "(node, dialed_ms, now_ms)",
        "(node, FOREVER_MS, now_ms)",
        seed=1473,
    ),
    BrokenRule("an-exited-witness-is-needed", LEASE, "if not node.hung_up_ms:", "if True:"),
    BrokenRule(
        "long-work-starves-the-bus",
        "server/redoubt/hooks/long_work.py",
        "process.send_heartbeat()",
        "pass",
        seed=274,
    ),
    # Elections and switchovers.
    BrokenRule(
        "one-vote-is-a-majority",
        CLUSTER + "model/topology.py",
        "len(self._owning)) // 2 + 1",
        "len(self._owning)) // 2 or 1",
        seed=953,
    ),
    BrokenRule(
        "a-majority-needs-every-voter",
        CLUSTER + "model/topology.py",
        "len(self._owning)) // 2 + 1",
        "len(self._owning)) or 1",
        seed=1803,
    ),
    BrokenRule(
        "an-empty-replica-is-elected",
        CLUSTER + "cluster.py",
        "await_role and not self.state.replication.is_synced:",
        "await_role and False:",
        seed=901,
    ),
    BrokenRule(
        "a-restarted-master-resumes",
        CLUSTER + "managed/role.py",
        "elif self._has_shard_peers():",
        "elif False:",
        seed=1913,
    ),
    BrokenRule(
        "a-switchover-skips-the-offset",
        CLUSTER + "failover/manual_failover.py",
        " and replication.offset >= self.final_offset",
        "",
        seed=701,
    ),
    BrokenRule(
        "voters-accept-a-stale-replica",
        CLUSTER + "failover/stale_copy.py",
        "if may_return and _prefers",
        "if False and _prefers",
        seed=953,
    ),
    BrokenRule(
        "a-switchover-needs-no-operator",
        CLUSTER + "health/sick_master.py",
        "if not is_attended and",
        "if False and",
        seed=1456,
    ),
    # Replication and the reports of a loss.
    BrokenRule(
        "a-moving-replica-is-in-sync",
        REPLICATION + "in_sync.py",
        "self._trail.lag_ms(peer.ack_offset)",
        "0",
        seed=176,
    ),
    BrokenRule(
        "a-restart-hides-a-loss",
        REPLICATION + "coordinator.py",
        "self.replica.unreplicated_write.read()",
        "pass",
        seed=2974,
    ),
    BrokenRule(
        "diverged-writes-are-dropped",
        REPLICATION + "replica.py",
        "if self.state.cluster is None or not any(",
        "if True or not any(",
        seed=95,
    ),
    BrokenRule(
        "synchronous-replies-do-not-wait",
        REPLICATION + "commits.py",
        "was_full: bool) -> bool:\n",
        "was_full: bool) -> bool:\n        return False\n",
        seed=981,
    ),
    # The planner.
    BrokenRule(
        "promotion-needs-no-fence",
        PLANNER + "next_master.py",
        "if not death and not is_fenced:",
        "if False:",
        seed=95,
    ),
    BrokenRule(
        "no-promotion-without-votes",
        PLANNER + "next_master.py",
        "    if not missing:\n",
        "    if True:\n",
        seed=1388,
    ),
    BrokenRule(
        "a-stale-replica-is-promoted",
        PLANNER + "next_master.py",
        "if not shard.is_synchronous and (newer",
        "if False and (newer",
        seed=944,
    ),
    BrokenRule(
        "an-empty-restart-is-unreported",
        PLANNER + "next_master.py",
        "    if not shard.loss_recorded:\n",
        "    if False:\n",
        seed=1204,
    ),
    BrokenRule(
        "unseen-copies-are-ignored",
        PLANNER + "next_master.py",
        "if candidate is None and not shard.is_complete:",
        "if False:",
        seed=2408,
    ),
    BrokenRule(
        "the-oldest-copy-wins",
        PLANNER + "evidence.py",
        "-copy.data_epoch, -copy.offset, -copy.keys",
        "copy.data_epoch, copy.offset, copy.keys",
    ),
    BrokenRule(
        "an-unreachable-master-is-dead",
        PLANNER + "evidence.py",
        'in owner_ids):\n            return ""',
        'in owner_ids):\n            return "silent"',
        seed=95,
    ),
    BrokenRule(
        "a-majority-precedes-the-last-fence",
        PLANNER + "next_master.py",
        "if writers := _unfenced_masters(view) or",
        "if writers :=",
        seed=60_033,
    ),
    BrokenRule(
        "a-sole-writer-is-excluded",
        PLANNER + "partition.py",
        "if self._sole_writers(side):",
        "if False:",
        seed=96_875,
    ),
    BrokenRule(
        "a-fence-needs-no-revocation",
        PLANNER + "fenced.py",
        "    wanted = record.witnesses(entry)\n",
        "    return State.FENCED\n",
        seed=95,
    ),
    BrokenRule(
        "no-side-is-excluded",
        PLANNER + "tie_breaker.py",
        "if side := partition.losing_side():",
        "if side := frozenset():",
        seed=2957,
    ),
    BrokenRule(
        "no-member-is-readmitted",
        PLANNER + "tie_breaker.py",
        "entries = _readmit(view, record, draft)",
        "entries = list(record.entries)",
        seed=2764,
    ),
)

# Each of these reverts the fix of a fault that a changed spec has shown. The simulation must catch them all.
CHANGE_RULES: Final = (
    BrokenRule(
        "the-old-aof-is-loaded",
        "server/redoubt/startup/start.py",
        "newest(configured, other) if config.await_role else configured",
        "configured",
        seed=3_000_007,
    ),
    BrokenRule(
        "the-admitted-limit-is-ignored",
        PLAN + "rollout/member_proof.py",
        "if shortage is None or member",
        "if True or member",
        seed=3_000_013,
    ),
    BrokenRule(
        "a-new-volume-needs-no-trial",
        PLAN + "owned/volumes.py",
        "return is_moving and bool(",
        "return False and bool(",
        seed=3_000_062,
    ),
    BrokenRule(
        "a-promotion-is-a-proof",
        PLAN + "core/view.py",
        "if one is self.master or one is oldest)",
        "if one is self.master)",
        seed=3_001_337,
    ),
    BrokenRule(
        "a-small-member-stays",
        PLAN + "rollout/small_members.py",
        "if not isinstance(admission, Admission) or",
        "if True or",
        seed=3_000_031,
    ),
    BrokenRule(
        "a-new-shard-keeps-its-master",
        PLAN + "rollout/rolling_update.py",
        "if not replicas and shard.is_empty and",
        "if False and",
        seed=3_003_135,
    ),
    BrokenRule(
        "current-needs-only-ready",
        PLAN + "status/verdict.py",
        "reconciling or _idle(",
        "(reconciling if ready.status != TRUE else None) or _idle(",
        seed=3_000_001,
    ),
    BrokenRule(
        "a-full-quota-fails-an-update",
        PLAN + "rollout/passing_refusals.py",
        "if len(lasting) == len(view.seen.api_refusals):",
        "if True:",
        seed=3_000_124,
    ),
    BrokenRule(
        "a-successor-needs-no-room",
        PLAN + "rollout/rolling_update.py",
        "not in starting and _is_replaceable(spec, view, victim, draft)",
        "not in starting",
        seed=3_000_313,
    ),
    BrokenRule(
        "an-unlisted-replica-needs-no-fence",
        PLANNER + "next_master.py",
        " or _unfenced_successors(view):",
        ":",
        seed=3_980_213,
    ),
    BrokenRule(
        "a-hibernation-needs-no-room",
        PLAN + "rollout/hibernation.py",
        "or _would_wake_small(spec, view, draft, now_s)",
        "",
        seed=3_000_195,
    ),
    BrokenRule(
        "an-added-member-needs-no-room",
        PLAN + "rollout/rolling_update.py",
        "return not is_outranked and",
        "return True or not is_outranked and",
        seed=3_000_096,
    ),
    BrokenRule(
        "an-unsynced-member-is-given-up",
        PLAN + "rollout/rolling_update.py",
        "elif _is_replaceable(spec, view, never_synced, draft):",
        "else:",
        seed=3_000_313,
    ),
    BrokenRule(
        "a-crashed-member-is-given-up",
        PLAN + "members/pod_repair.py",
        "is_larger |= server.pod.name in view.pods_irreplaceable",
        "pass",
        seed=3_000_083,
    ),
    BrokenRule(
        "a-small-member-is-current",
        "operator/redoubt_operator/model/blockers.py",
        'Small", Priority.OPERATION, Stalls.YES',
        'Small", Priority.OPERATION, Stalls.NO',
        seed=3_000_013,
    ),
    BrokenRule(
        "a-small-shard-is-current",
        PLAN + "rollout/small_members.py",
        " or overflow(spec, view, one)",
        "",
        seed=3_000_614,
    ),
    BrokenRule(
        "a-small-replica-is-promoted",
        PLANNER + "switchover.py",
        "if flaw := flaws.get(",
        "if flaw := {}.get(",
        seed=3_000_207,
    ),
    BrokenRule(
        "a-policy-blames-any-field",
        PLAN + "status/suspect_fields.py",
        "if blocker.suspects:",
        "if False:",
        seed=3_000_096,
    ),
)

# The seeds with an administrator, an audit of the copies or a migration must catch all of these.
WIDE_RULES: Final = (
    BrokenRule(
        "one-member-is-a-proof",
        SYNCHRONOUS + "proof.py",
        "len(covered) >= len(group.members) - group.needed",
        "len(covered) >= 1",
        seed=4_000_252,
    ),
    BrokenRule(
        "the-roster-does-not-bind",
        SYNCHRONOUS + "takeover.py",
        "self.state.replication.synchronous.settings().replicas or",
        "self.state.config.synchronous_replicas or",
        seed=4_000_521,
    ),
    BrokenRule(
        "fsynced-files-are-no-proof",
        SYNCHRONOUS + "member.py",
        "(is_fsynced or record",
        "(record",
        seed=4_000_196,
    ),
    BrokenRule(
        "reads-need-no-lease",
        REPLICATION + "commits.py",
        "if self._lease.is_valid() else",
        "if True else",
        seed=4_000_229,
    ),
    BrokenRule(
        "a-switchover-needs-no-seal",
        SITES + "transitions.py",
        "return covered == ALL_SLOTS\n",
        "return True\n",
        seed=4_000_160,
    ),
    BrokenRule(
        "a-standby-passes-the-replicas",
        SITES + "downstream.py",
        "if site.cluster.gate.is_confirmed_since(",
        "if True or site.cluster.gate.is_confirmed_since(",
        seed=4_000_090,
    ),
    BrokenRule(
        "an-old-primary-saves-no-file",
        SITES + "full_sync.py",
        "if (verdict is Verdict.CONTAINS and not is_needed) or self._has",
        "if True or self._has",
        seed=4_000_009,
    ),
    BrokenRule(
        "a-deletion-needs-no-proof",
        PLAN + "copies/guard.py",
        "if not isinstance(action, DeleteClaim",
        "if True or not isinstance(action, DeleteClaim",
        seed=4_000_434,
    ),
    BrokenRule(
        "a-kept-volume-is-unnamed",
        PLAN + "copies/report.py",
        "(*_volumes(spec, shard), *_files(view, shard))",
        "_files(view, shard)",
        seed=4_000_434,
    ),
    BrokenRule(
        "the-source-stays-open",
        "server/redoubt/follow/write_fence.py",
        "if not self._before:",
        "if False:",
        seed=4_000_002,
    ),
    BrokenRule(
        "a-killed-cutover-leaves-the-source-closed",
        "server/redoubt/follow/requests.py",
        "if not record.servers:",
        "if True:",
        seed=4_000_148,
    ),
    BrokenRule(
        "a-refusing-shard-loses-its-slots",
        SITES + "slots.py",
        "missing &= ~self.withheld()",
        "pass",
        seed=4_345_006,
    ),
)

# The seeds with pauses, lost job Pods and recreations must catch all of these.
REINSTALL_RULES: Final = (
    BrokenRule(
        "a-lost-job-pod-is-awaited",
        PLAN + "core/jobs.py",
        "if work.is_node_silent or is_overdue else",
        "if False else",
        seed=5_000_004,
    ),
    BrokenRule(
        "a-lost-restore-is-unnamed",
        PLAN + "backup/bootstrap.py",
        "if work is not None and (lost := node_loss(work, now_s)):",
        "if lost := None:",
        seed=5_000_012,
    ),
    BrokenRule(
        "a-new-cluster-takes-any-memory",
        PLAN + "scaling/memory_fit.py",
        " or _spec_of_volumes(spec, origin, seen)",
        ' or ""',
        seed=5_000_025,
    ),
    BrokenRule(
        "a-new-cluster-forgets-its-growth",
        PLAN + "manifests/volume_memory.py",
        "if one.memory and not",
        "if one.memory and 'percent' not in one.memory and not",
        seed=5_000_018,
    ),
    BrokenRule(
        "a-pause-ignores-retain",
        PLAN + "planner.py",
        "retain_volumes(effective, view, draft)",
        "pass",
        seed=5_000_019,
    ),
    BrokenRule(
        "a-pause-drops-the-password",
        PLAN + "planner.py",
        "retain_record(effective, view, draft)",
        "pass",
        seed=5_000_019,
    ),
    BrokenRule(
        "headroom-trusts-an-old-scrape",
        PLAN + "scaling/headroom.py",
        "max(scraped, 0 if server.status is None else server.status.dataset_bytes)",
        "scraped",
        seed=5_000_020,
    ),
)
GROWTH_RULES: Final = (
    BrokenRule(
        "a-lost-member-with-a-volume-still-counts",
        PLAN + "members/member_count.py",
        "one not in cut_off if one.is_staying",
        "one.pod.claim or one not in cut_off if one.is_staying",
        seed=6_000_000,
    ),
)
NOT_READY_RULES: Final = (
    BrokenRule(
        "a-waiting-migration-stops-growth",
        PLAN + "scaling/autoscaling.py",
        "return is_waiting_for_node or ",
        "return ",
        seed=7_000_221,
    ),
    BrokenRule(
        "a-removal-waits-for-a-lost-node",
        PLAN + "scaling/shard_removal.py",
        " and has_lost_node:",
        " and False:",
        seed=7_000_279,
    ),
)
SHRINKING_RULES: Final = (
    BrokenRule(
        "a-migration-target-shrinks",
        PLAN + "scaling/autoscaling.py",
        "is_bootstrapping(data_gaps(now.spec, view.seen.status))",
        "False",
        seed=8_000_026,
    ),
    BrokenRule(
        "any-stuck-pod-permits-less-memory",
        PLAN + "scaling/memory_fit.py",
        "if not _is_size_known(shard) and",
        "if not any(one.pod.unschedulable for one in shard.servers) and not _is_size_known(shard) and",
        seed=8_000_014,
    ),
)
DEFAULTED_RULES: Final = (
    BrokenRule(
        "a-small-member-evicts-loaded-keys",
        "server/redoubt/data/keyspace/eviction.py",
        "if inherited := self.inherited_bytes:",
        "if inherited := 0:",
        seed=9_000_000,
    ),
)
FAMILIES: Final = {
    0: RULES,
    CHANGE_SEED_MIN: CHANGE_RULES,
    WIDE_SEED_MIN: WIDE_RULES,
    REINSTALL_SEED_MIN: REINSTALL_RULES,
    GROWTH_SEED_MIN: GROWTH_RULES,
    NOT_READY_SEED_MIN: NOT_READY_RULES,
    SHRINKING_SEED_MIN: SHRINKING_RULES,
    DEFAULTED_SEED_MIN: DEFAULTED_RULES,
}
ALL_RULES: Final = tuple(rule for rules in FAMILIES.values() for rule in rules)
