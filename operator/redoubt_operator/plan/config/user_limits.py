"""Apply the limits of all users with CONFIG SET, and choose their line in redis.conf.

An older server does not start with the directive. redis.conf therefore has the line only while every member
is known to support it, and not during a rolling update, whose image may be older. A member that starts
without the line gets its limits in the next reconcile.
"""

import re
from collections.abc import Sequence
from typing import Final

from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.user_limits import DIRECTIVE, entries_of
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.objects import redis_conf_lines
from redoubt_operator.plan.manifests.startup_config import quoted
from redoubt_operator.resource.spec import ClusterSpec

PLAIN_WORD: Final = re.compile(r"[\w.,=:@/-]+", re.ASCII)


def reconcile_user_limits(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send the limits to each member that supports limits and has other values."""
    pairs = ((DIRECTIVE, _wanted(spec, view, draft)),)
    refused = {one.pod_uid for one in view.seen.refusals if one.directives == pairs}
    older = []
    for server in view.reachable_servers:
        if isinstance(server.config, Unknown) or not server.config:
            continue
        if DIRECTIVE not in server.config:
            older.append(server.pod)
        elif server.config[DIRECTIVE] != pairs[0][1] and server.pod.uid not in refused:
            because = f"Pod {server.pod.name} does not have the current limits of the users."
            draft.actions.append(SetConfig(target(server), pairs, because, server.shard))
            draft.requeue(WAITING_S)
    policy = spec.user_policy
    in_spec = (policy.default_limits, policy.max_limits, *(user.limits for user in spec.users))
    if older and any(one.values.text for one in in_spec):  # A RedoubtUser alone never causes a blocker.
        draft.block(
            Blocker(
                BlockerReason.LIMITS_UNSUPPORTED,
                f"The image of {named('Pod', [pod.name for pod in older])} does not support limits for "
                "users, so no limit applies there.",
                "Set spec.image to a newer image.",
                needs_action=any(pod.revision == view.revision for pod in older),
            )
        )


def user_limit_directives(spec: ClusterSpec, view: ClusterView, draft: Draft) -> dict[str, str]:
    """Return the directive for redis.conf, if the file may have it."""
    configs = [
        one.config for one in view.reachable_servers if not isinstance(one.config, Unknown) and one.config
    ]
    is_supported = all(DIRECTIVE in one for one in configs) if configs else bool(_written(view))
    is_settled = bool(view.servers) and all(one.pod.revision == view.revision for one in view.servers)
    words = _wanted(spec, view, draft).split() if is_supported and is_settled else []
    return {DIRECTIVE: _line(words)} if words else {}


def _wanted(spec: ClusterSpec, view: ClusterView, draft: Draft) -> str:
    """Return the directive's value. A RedoubtUser that has not been listed yet keeps its limits."""
    entries = {user.name: user.limits.values.text for user in spec.users}
    decisions = {} if draft.users is None else draft.users.decisions
    for name, decision in decisions.items():
        if decision.rules is not None:
            entries[name] = _current(view, name) if decision.limits is None else decision.limits.text
    return " ".join(f"{name} {text}" for name, text in sorted(entries.items()) if text)


def _current(view: ClusterView, name: str) -> str:
    running = (one.config.get(DIRECTIVE, "") for one in view.servers if not isinstance(one.config, Unknown))
    found = (entries_of(value).get(name) for value in (_written(view), *running))
    return next(filter(None, found), "")


def _written(view: ClusterView) -> str:
    lines = (line.partition(" ") for line in redis_conf_lines(view.seen))
    return next((value for name, _, value in lines if name == DIRECTIVE), "")


def _line(words: Sequence[str]) -> str:
    return " ".join(word if PLAIN_WORD.fullmatch(word) else quoted(word) for word in words)
