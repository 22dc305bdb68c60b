"""Apply directives to running servers with CONFIG SET.

Each reconcile compares the spec with every member's CONFIG GET reply. The operator does not resend a
directive that the server does not know, or that still differs a minute after the first attempt. The
ConfigApplied condition names such a directive. A rejected value becomes a blocker with the server's error,
and never reaches redis.conf.
"""

import math
from dataclasses import dataclass, replace
from typing import Final

from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import ConfigApplied
from redoubt_operator.model.names import member_host
from redoubt_operator.model.observation import ConfigRefusal, Unknown
from redoubt_operator.plan.config.container_limit import sized_for, with_sizes
from redoubt_operator.plan.config.directive_values import is_applied, size_bytes
from redoubt_operator.plan.config.ignored_directives import ignored_directive
from redoubt_operator.plan.config.leaving_cache import leaving_maxmemory
from redoubt_operator.plan.config.member_memory import data_bytes, exceeds_by_far, room_bytes
from redoubt_operator.plan.config.original_values import values_to_restore
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, age_s, previous_condition
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.resource import directives
from redoubt_operator.resource.maxmemory import maxmemory_for, memory_limit_bytes
from redoubt_operator.resource.reserved_directives import WITHHELD
from redoubt_operator.resource.spec import ClusterSpec

TRIAL_S: Final = 5.0  # A value neither applied nor rejected by then is only printed differently.
APPLY_TIMEOUT_S: Final = 60.0  # After this long, a value that still differs is not sent again.


@dataclass(frozen=True, slots=True)
class Difference:
    """A directive that differs on one member. `found` is None if the directive is unsupported or withheld."""

    pod: str
    directive: str
    wanted: str
    found: str | None
    awaits_memory: bool = False  # The text differs meanwhile, so the wait does not count as an attempt.

    def __str__(self) -> str:
        found = "needs its new memory first" if self.awaits_memory else f"reports {self.found!r}"
        if self.found is None:
            is_withheld = self.directive in WITHHELD
            found = "uses the value that managed mode requires" if is_withheld else "does not support it"
        return f"Directive {self.directive} should be {self.wanted!r}, but Pod {self.pod} {found}."


@dataclass(frozen=True, slots=True)
class RefusedDirective:
    """A directive in `spec.config` whose value a server rejected, with the server's error."""

    directive: str
    value: str
    message: str


def reconcile_live_config(
    spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float
) -> tuple[Difference, ...]:
    """Send the differing directives to every reachable member, and return all differences.

    A rejected value is not sent again. If a server rejected several directives in one command, the operator
    sends them separately to find the invalid value.
    """
    is_overdue = age_s(view.seen, ConfigApplied.name, "False", now_s) > APPLY_TIMEOUT_S
    overdue_differences = (
        str(previous_condition(view.seen, ConfigApplied.name).get("message")) if is_overdue else ""
    )
    differences: list[Difference] = []
    restored = values_to_restore(spec, view)
    for server in view.reachable_servers:
        sized = sized_for(spec, server)
        wanted = _wanted(spec, view, server)
        found = [
            replace(one, awaits_memory=True) if _would_evict_early(spec, server, one) else one
            for one in _differences(server, with_sizes(restored | wanted, sized))
            if one.directive in wanted or one.found is not None
            if not _must_keep_aof(view, server, one)
        ]
        # Every restarted server lacks the sized directives for a moment, which is no fault of the spec.
        differences += [one for one in found if one.directive not in sized or one.directive in restored]
        answered = {one.directives: one.text for one in view.seen.refusals if one.pod_uid == server.pod.uid}
        settable = tuple(
            (one.directive, one.wanted)
            for one in found
            if one.found is not None
            and str(one) not in overdue_differences
            and server.is_staying
            and not _lacks_peer_hostnames(one, server)
            and not one.awaits_memory
            and ((one.directive, one.wanted),) not in answered
        )
        if any(_lacks_peer_hostnames(one, server) or one.awaits_memory for one in found):
            draft.requeue(WAITING_S)  # Wait for gossip, or for the memory.
        if settable:
            because = " ".join(str(one) for one in found)
            draft.requeue(WAITING_S)
            sets = [(pair,) for pair in settable] if settable in answered else [settable]
            draft.actions += [SetConfig(target(server), one, because, server.shard) for one in sets]
    for one in refused_directives(spec, view):
        draft.block(
            Blocker(
                BlockerReason.CONFIG_REFUSED,
                f"Directive {one.directive} cannot be set to {one.value!r}. {one.message}",
                f"Correct spec.config.{one.directive}. Until then, redis.conf keeps the previous value.",
            )
        )
    for mistake in spec.config_mistakes:
        draft.block(Blocker(BlockerReason.DIRECTIVE_IGNORED, mistake.message, mistake.hint))
    is_rolling = any(one.pod.revision != view.revision for one in view.servers)
    for name in unknown_directives(spec, view):
        if name in WITHHELD or not is_rolling:  # A newer image may support the directive.
            draft.block(ignored_directive(name, spec.config[name]))
    return tuple(differences)


def refused_directives(spec: ClusterSpec, view: ClusterView) -> tuple[RefusedDirective, ...]:
    """Return the directives in `spec.config` that servers rejected, now or according to the status.

    The status remembers rejections, so that a restarted operator does not write a value into redis.conf that
    would stop a server from starting. An entry ends when the spec changes or a server reports the value.
    """
    errors = {
        one.directives[0]: _refusal_message(view, one)
        for one in view.seen.refusals
        if len(one.directives) == 1
    }
    for row in view.seen.status.get("refusedDirectives") or ():
        errors.setdefault((str(row.get("directive")), str(row.get("value"))), str(row.get("message")))
    return tuple(
        RefusedDirective(name, value, text)
        for (name, value), text in sorted(errors.items())
        if spec.config.get(name) == value and not _is_reported(view, name, value)
    )


def unsettled_directives(spec: ClusterSpec, view: ClusterView, *, is_tried: bool) -> frozenset[str]:
    """Return the directives that must not change in redis.conf, because they are rejected or still on trial.

    A value that CONFIG SET rejects would also stop a server from starting. The first servers of a new cluster
    therefore start without the directives that can be set at run time.
    """
    names = {one.directive for one in refused_directives(spec, view)}
    if not is_tried:
        live = directives.live_directives(spec)
        names |= {
            name
            for name, value in spec.config.items()
            if name in live and not _is_reported(view, name, value)
        }
    return frozenset(names)


def unknown_directives(spec: ClusterSpec, view: ClusterView) -> tuple[str, ...]:
    """Return the directives in `spec.config` that are withheld or that a server does not know.

    If no server has replied, the previous status supplies the list.
    """
    withheld = WITHHELD & spec.config.keys()
    answers = [
        one.config for one in view.reachable_servers if not isinstance(one.config, Unknown) and one.config
    ]
    if not answers:
        recorded = view.seen.status.get("unknownDirectives") or ()
        return tuple(sorted(withheld.union(name for name in recorded if name in spec.config)))
    asked = directives.watched_directives(spec)
    return tuple(
        name
        for name in sorted(spec.config)
        if name in withheld or (name in asked and any(name not in one for one in answers))
    )


def _must_keep_aof(view: ClusterView, server: Server, one: Difference) -> bool:
    """Return whether an AOF stays on until every shard has a master again.

    The voters and failover/next_master.py conclude from a running member's AOF that a failed master has one
    too, and therefore prefer that master to a stale replica.
    """
    if (one.directive, one.wanted) != ("appendonly", "no") or server.refuses_writes_for_disk:
        return False
    return any(shard.was_formed and not shard.is_empty and shard.master is None for shard in view.shards)


def _lacks_peer_hostnames(one: Difference, server: Server) -> bool:
    """Return whether a member would redirect clients to hostnames before it knows every node's hostname."""
    nodes = [node for node in server.known_nodes if not node.is_failed and not node.is_handshaking]
    wants_hostnames = one.directive == directives.ENDPOINT_TYPE and one.wanted.lower() == "hostname"
    return wants_hostnames and not (nodes and all(node.host for node in nodes))


def _would_evict_early(spec: ClusterSpec, server: Server, one: Difference) -> bool:
    """Return whether a member would evict keys only because the memory in the spec has not reached it yet."""
    if (one.directive, one.found) != ("maxmemory-policy", "noeviction") or isinstance(server.config, Unknown):
        return False
    current = size_bytes(server.config.get("maxmemory", "")) or math.inf
    return current < min(data_bytes(server), room_bytes(spec, memory_limit_bytes(spec)))


def _wanted(spec: ClusterSpec, view: ClusterView, server: Server) -> dict[str, str]:
    """Return the live directives of one member, including its hostname and its maxmemory.

    maxmemory follows the limit of the member's own container. During a rolling update, a Pod with the old
    limit must not use more memory. A cache that shrinks evicts first, so that its keys fit the smaller Pods.
    """
    meta, wanted = view.seen.meta, directives.live_directives(spec)
    if directives.advertises_hostnames(spec):  # Newer Pods also get the hostname as an argument.
        wanted[directives.HOST_NAME] = member_host(server.pod.name, meta.name, meta.namespace)
    limit = server.pod.memory_limit_bytes
    if "maxmemory" not in spec.config:
        has_target = spec.autoscaling is not None and spec.autoscaling.target_hit_ratio_percent is not None
        is_due = server.pod.name not in view.pods_deferred
        evicts_first = has_target or (is_due and spec.memory.eviction_policy in CACHE_POLICIES)
        if limit is not None:
            limit = min(limit, memory_limit_bytes(spec) or limit) if evicts_first else limit
            wanted["maxmemory"] = str(_admitted_maxmemory(spec, view, server, limit))
        elif not evicts_first:
            wanted.pop("maxmemory", None)  # A limit that proves too small must not stop this Pod's writes.
    if (leaving := leaving_maxmemory(spec, view, server)) and "maxmemory" in wanted:
        wanted["maxmemory"] = str(min(leaving, size_bytes(wanted["maxmemory"]) or leaving))
    return wanted


def _admitted_maxmemory(spec: ClusterSpec, view: ClusterView, server: Server, limit: int) -> int:
    """Return the maxmemory for a limit, without the growth of a resize that is admitted only in part.

    A quota goes to the first Pods that ask for it. After a restart, any shard may therefore get the earlier
    limit, and its data must still fit. Memory that already holds data is not taken back.
    """
    own, held, asked = (
        maxmemory_for(spec, min(limit, one or limit))
        for one in (limit, view.memory_limit_held, memory_limit_bytes(spec))
    )
    config = {} if isinstance(server.config, Unknown) else server.config
    current = size_bytes(config.get("maxmemory", "")) or own
    if current <= asked and not exceeds_by_far(data_bytes(server), asked):
        held = min(held, asked)  # After a revert, a larger Pod must not grow while it awaits its replacement.
    return own if data_bytes(server) > held and current > held else held


def _is_reported(view: ClusterView, name: str, value: str) -> bool:
    """Return whether any member runs with this value."""
    configs = (one.config for one in view.reachable_servers if not isinstance(one.config, Unknown))
    return any(name in one and is_applied(name, value, one[name]) for one in configs)


def _refusal_message(view: ClusterView, refusal: ConfigRefusal) -> str:
    pod = next((one.pod.name for one in view.servers if one.pod.uid == refusal.pod_uid), "(deleted)")
    return f"Pod {pod} replied: {refusal.text}"


def _differences(server: Server, wanted: dict[str, str]) -> list[Difference]:
    if isinstance(server.config, Unknown) or (server.status is not None and server.status.loading):
        return []
    return [
        Difference(server.pod.name, name, value, None if name in WITHHELD else server.config.get(name))
        for name, value in wanted.items()
        if name in WITHHELD or name not in server.config or not is_applied(name, value, server.config[name])
    ]
