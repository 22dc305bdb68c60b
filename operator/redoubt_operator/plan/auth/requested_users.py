"""Decide which RedoubtUsers a cluster accepts, and with which rules.

Accepted users join `spec.users` for one reconcile, so users.py creates, updates and deletes them. Every
reconcile checks the policy again, so a stricter policy also revokes existing users. A faulty RedoubtUser
never becomes a blocker or a condition of the cluster.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import astuple, replace
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.password_record import ManagedUser, RecordSecret
from redoubt_operator.model.user_limits import DIRECTIVE, entries_of
from redoubt_operator.model.user_requests import UserDecision, UserReason, UserRequest
from redoubt_operator.plan.auth.users import all_members_accept, has_rules, rule_error
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.acl_rules import CERTIFICATE_RULE, normal_form
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.user_limits import granted_limits
from redoubt_operator.resource.user_policy import (
    DENIED_WITH_DANGEROUS,
    certificate_rule,
    limited_rules,
    violation,
)
from redoubt_operator.resource.users import User

# The password record holds every user's rules twice, and a Secret is limited to 1 MiB.
USERS_MAX: Final = 100
RULES_LENGTH_MAX: Final = 2048
WAITING: Final = "Waiting for every member to have the ACL user."


def decide_users(spec: ClusterSpec, view: ClusterView) -> dict[str, UserDecision]:
    """Return the decision for each RedoubtUser, by ACL user name."""
    recorded = _recorded_users(view)
    room = USERS_MAX - len(recorded)
    decisions = {}
    for request in _requests(view, recorded):
        decision = _decide(spec, view, request, recorded.get(request.username))
        if decision.rules is not None and request.username not in recorded:
            room -= 1
            if room < 0:
                message = (
                    f"The cluster has reached its limit of {USERS_MAX} RedoubtUsers. Delete unused users. "
                    "A deleted user counts for five more minutes."
                )
                decision = UserDecision(request, UserReason.TOO_MANY_USERS, message)
        decisions[request.username] = _with_limits(spec, view, decision)
    return decisions


def with_requested_users(
    spec: ClusterSpec, view: ClusterView, decisions: Mapping[str, UserDecision]
) -> ClusterSpec:
    """Return the spec with every accepted RedoubtUser that has a password."""
    active = {name: one.digests for name, one in _recorded_users(view).items() if not one.unlisted_since_s}
    users = []
    for name, decision in decisions.items():
        digest = decision.request.digest
        if decision.rules is not None and (digest or (digest is None and name in active)):
            users.append(User(name, acl=decision.rules, digests=(digest,) if digest else active[name]))
    return replace(spec, users=(*spec.users, *users)) if users else spec


def _recorded_users(view: ClusterView) -> dict[str, ManagedUser]:
    kept = view.seen.passwords
    users = kept.record.users if isinstance(kept, RecordSecret) and kept.record is not None else ()
    return {one.name: one for one in users if one.name.startswith(names.REQUESTED_USER_PREFIX)}


def _requests(view: ClusterView, recorded: Mapping[str, ManagedUser]) -> Iterator[UserRequest]:
    """Yield the requests. While the list is incomplete, assume that the recorded users still exist."""
    requests = view.seen.user_requests
    yield from requests.items
    if not requests.is_complete:
        listed = {one.username for one in requests.items}
        for username, kept in recorded.items():
            if username not in listed and not kept.unlisted_since_s:
                namespace, _, name = username.removeprefix(names.REQUESTED_USER_PREFIX).partition(".")
                yield UserRequest(namespace, name, _without_certificate(kept.rules or ()), limits=None)


def _decide(
    spec: ClusterSpec, view: ClusterView, request: UserRequest, kept: ManagedUser | None
) -> UserDecision:
    meta = view.seen.meta
    if not spec.user_policy.allows_namespace(request.namespace, meta.namespace):
        message = (
            f"RedoubtCluster {meta.namespace}/{meta.name} does not accept users from namespace "
            f"{request.namespace}. Add the namespace to the cluster's spec.userPolicy.namespaces."
        )
        return UserDecision(request, UserReason.NAMESPACE_NOT_ALLOWED, message)
    decision = _check_rules(spec, view, request, request.acl)
    if kept is None or kept.rules is None or kept.unlisted_since_s:
        return decision
    if decision.rules is None:
        # A mistaken edit must not disconnect an application, unless the old rules also exceed the policy.
        previous = _check_rules(spec, view, request, _without_certificate(kept.rules)).rules
        note = "" if previous is None else " The user keeps its previous rules."
        return replace(decision, message=decision.message + note, rules=previous)
    user = User(kept.name, acl=decision.rules)
    if (
        (kept.rules, kept.digests) == (decision.rules, (request.digest,))
        and all_members_accept(view, kept)
        and all(has_rules(spec, view, server, user) for server in view.reachable_servers)
    ):
        message = f"Every member has the ACL user.{_certificate_note(spec, request, decision.rules)}"
        return replace(decision, reason=UserReason.APPLIED, message=message)
    return decision


def _with_limits(spec: ClusterSpec, view: ClusterView, decision: UserDecision) -> UserDecision:
    """Add the granted limits. A user is applied only when the members have those limits too."""
    request, policy = decision.request, spec.user_policy
    if decision.rules is None or request.limits is None:
        return decision
    limits = granted_limits(request.limits, policy.default_limits, policy.max_limits)
    decision = replace(decision, limits=limits)
    if decision.reason is not UserReason.APPLIED:
        return decision
    configs = [one.config for one in view.reachable_servers if not isinstance(one.config, Unknown)]
    values = [one[DIRECTIVE] for one in configs if DIRECTIVE in one]
    if any(entries_of(value).get(request.username, "") != limits.text for value in values):
        message = "Waiting for every member to have the user's limits."
        return replace(decision, reason=UserReason.PENDING, message=message)
    note = ""
    if limits.text and len(values) < len(configs):
        note = " The limits do not apply on members whose image is too old."
    elif any(own > granted for own, granted in zip(astuple(request.limits), astuple(limits), strict=True)):
        note = " The cluster's spec.userPolicy.maxLimits has lowered the limits. See status.limits."
    return replace(decision, message=decision.message + note)


def _check_rules(
    spec: ClusterSpec, view: ClusterView, request: UserRequest, acl: Sequence[str]
) -> UserDecision:
    if message := violation(spec.user_policy, request.namespace, acl):
        return UserDecision(request, UserReason.RULES_NOT_ALLOWED, message)
    rules = limited_rules(spec.user_policy, acl)
    if len(" ".join(one for one in rules if one not in DENIED_WITH_DANGEROUS)) > RULES_LENGTH_MAX:
        message = f"The rules are longer than {RULES_LENGTH_MAX} characters in total. Shorten spec.acl."
        return UserDecision(request, UserReason.RULES_NOT_ALLOWED, message)
    # An older server rejects the `cert=` rule. The user must then keep working with its password.
    extended = (*rules, _certificate(spec, request))
    if extended[-1] and not any(rule_error(view, one, request.username, extended) for one in view.servers):
        return UserDecision(request, UserReason.PENDING, WAITING, extended)
    for server in view.servers:
        if error := rule_error(view, server, request.username, rules):
            message = f"A server rejected the rules: {error}."
            if any(f"'-{one}'" in error for one in spec.user_policy.denied_commands):
                message += " Correct the cluster's spec.userPolicy.deniedCommands."
            return UserDecision(request, UserReason.RULES_REFUSED, message)
    return UserDecision(request, UserReason.PENDING, WAITING, rules)


def _certificate(spec: ClusterSpec, request: UserRequest) -> str:
    """Return the `cert=` rule, unless a user in `spec.users` has the rule. A shared URI logs no user in."""
    rule = certificate_rule(spec.user_policy, request.namespace, request.name)
    is_taken = bool(rule) and any(rule in normal_form(user.acl).split() for user in spec.users)
    return "" if is_taken else rule


def _certificate_note(spec: ClusterSpec, request: UserRequest, rules: Sequence[str]) -> str:
    rule = certificate_rule(spec.user_policy, request.namespace, request.name)
    if not rule or rule in rules:
        return ""
    cause = "a server does not support it" if _certificate(spec, request) else "spec.users has the same URI"
    return f" Login by certificate is off, because {cause}."


def _without_certificate(rules: Sequence[str]) -> tuple[str, ...]:
    return tuple(rule for rule in rules if not rule.startswith(CERTIFICATE_RULE))
