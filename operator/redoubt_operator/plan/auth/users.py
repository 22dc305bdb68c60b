"""Reconcile the ACL users in `spec.users`, and those from requested_users.py, on every member.

The operator stores a user in the password record before any server gets the user. The record shows which
users the operator owns, and provides the passwords while a user's Secret is missing. Each reconcile then
corrects any drift from the record and the spec.

- A member gets new passwords at once. Old passwords are removed after every running member has the new ones.
- If a server rejects the rules, the server keeps or gets the last rules that any server accepted.
- A user that leaves the spec is deleted, unless the user existed before it was listed. The record keeps the
  user until no container can restart with a startup config that still contains the user.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from redoubt_operator.model.actions import DeleteUser, SetUser
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import REQUESTED_USER_PREFIX
from redoubt_operator.model.observation import NOT_QUERIED, Unknown, UserSecret
from redoubt_operator.model.password_record import AclUser, ManagedUser, PasswordRecord
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState
from redoubt_operator.plan.manifests.startup_config import MOUNTED_WITHIN_S
from redoubt_operator.resource.acl_rules import normal_form, split_rules
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.users import User

CHANNELS_BY_DEFAULT: Final = "acl-pubsub-default"
RULE_REFUSED: Final = "ERR "  # Other errors, such as BUSY, are transient.


def record_users(
    spec: ClusterSpec, view: ClusterView, record: PasswordRecord, draft: Draft, now_s: float
) -> tuple[tuple[ManagedUser, ...], str]:
    """Return the users to record and the reason for the change. The reason is "" if nothing changes."""
    known = {one.name: one for one in record.users}
    listed = {user.name for user in spec.users}
    kept, reasons = [], []
    for user in spec.users:
        before = known.get(user.name)
        digests = user.digests or _secret_digests(spec, view, user, before, draft, now_s)
        if user.is_requested and (before is None or before.unlisted_since_s):
            after = ManagedUser(user.name, digests)  # The rules of a revoked user must not return.
        elif before is not None:
            kept_digests = () if user.is_passwordless else digests or before.digests
            after = replace(before, digests=kept_digests, unlisted_since_s=0.0)
            if before.rules != user.acl and any(
                has_rules(spec, view, one, user) for one in view.reachable_servers
            ):
                after = replace(after, rules=user.acl)
        elif not (digests or user.is_passwordless) or any(
            reported_users(view, one) is None for one in view.reachable_servers
        ):
            draft.requeue(WAITING_S)
            continue
        else:
            is_preexisting = any(
                user.name in (reported_users(view, one) or {}) for one in view.reachable_servers
            )
            after = ManagedUser(user.name, digests, is_preexisting=is_preexisting)
        if before is None or before.unlisted_since_s:
            reasons.append(f"User {user.name} was added.")
        elif before.digests != after.digests:
            reasons.append(f"The Secret of user {user.name} has changed.")
        elif before != after:
            reasons.append(f"The servers accepted the ACL rules of user {user.name}.")
        kept.append(after)
    for one in record.users:
        if one.name in listed:
            continue
        if one.is_preexisting or not one.unlisted_since_s:
            reasons.append(_removal_reason(one.name))
            if not one.is_preexisting:
                kept.append(replace(one, unlisted_since_s=float(int(now_s))))
        elif now_s - one.unlisted_since_s >= MOUNTED_WITHIN_S and _is_deleted_everywhere(view, one.name):
            reasons.append(f"User {one.name} was deleted from every member.")
        else:
            kept.append(one)
            draft.requeue(max(one.unlisted_since_s + MOUNTED_WITHIN_S - now_s, WAITING_S))
    return tuple(kept), " ".join(reasons)


def reconcile_users(spec: ClusterSpec, view: ClusterView, record: PasswordRecord, draft: Draft) -> None:
    """Create, update and delete the recorded users on every reachable member."""
    listed = {user.name: user for user in spec.users}
    for kept in record.users:
        user = listed.get(kept.name)
        if user is not None:
            is_everywhere = all_members_accept(view, kept)
            for server in view.reachable_servers:
                sync_user(spec, view, server, user, kept, is_everywhere, draft)
        elif not kept.is_preexisting:
            for server in view.reachable_servers:
                if kept.name in (reported_users(view, server) or {}):
                    because = _removal_reason(kept.name)
                    draft.actions.append(DeleteUser(target(server), kept.name, because, server.shard))
                    draft.requeue(SOON_S)
    names_kept = {one.name for one in record.users}
    for user in spec.users:
        if not user.is_requested:
            _report_secret(view, user, user.name in names_kept, draft)
            _report_refusal(view, user, draft)


def all_members_accept(view: ClusterView, kept: ManagedUser) -> bool:
    """Return whether every member that may be running accepts all recorded passwords of a user."""
    for server in view.servers:
        if server.state is ServerState.REACHABLE:
            shown = (reported_users(view, server) or {}).get(kept.name)
            if shown is None or not set(kept.digests) <= set(shown.digests):
                return False
        elif view.must_wait_for(server):
            return False
    return True


def pending_user_changes(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> tuple[str, ...]:
    """Return one sentence for each user in the spec that is not fully applied."""
    known = {one.name: one for one in record.users}
    unread = [one.pod.name for one in view.servers if one.is_busy or view.must_wait_for(one)]
    found = []
    for user in spec.users:
        kept = known.get(user.name)
        if kept is None:
            found.append(f"User {user.name} has not been created yet.")
        elif not all_members_accept(view, kept) and unread:
            found.append(f"The operator cannot check user {user.name} on {named('Pod', unread)}.")
        elif not all_members_accept(view, kept):
            found.append(f"Some members do not accept all passwords of user {user.name} yet.")
        elif not all(has_rules(spec, view, one, user) for one in view.reachable_servers):
            found.append(f"Some members do not have the ACL rules of user {user.name} yet.")
    return tuple(found)


def sync_user(
    spec: ClusterSpec,
    view: ClusterView,
    server: Server,
    user: User,
    kept: ManagedUser,
    is_everywhere: bool,
    draft: Draft,
) -> None:
    """Set a user's rules and passwords on one member. Remove old passwords only if `is_everywhere`."""
    users = reported_users(view, server)
    if users is None:
        return
    shown = users.get(user.name)
    taken = (one for one in (user.acl, kept.rules) if one is not None)
    rules = next((one for one in taken if not rule_error(view, server, user.name, one)), None)
    if rules is None and shown is None:
        return
    digests = kept.digests
    if shown is not None and not is_everywhere:
        digests = tuple(dict.fromkeys((*digests, *shown.digests)))
    reasons = []
    if shown is None:
        reasons.append("is missing")
    else:
        if set(shown.digests) != set(digests):
            is_lacking = not set(digests) <= set(shown.digests)
            reasons.append("lacks a password" if is_lacking else "has an expired password")
        if rules is not None and (not shown.is_on or not _has_same_rules(spec, shown, rules)):
            reasons.append("has different ACL rules")
    if reasons:
        because = f"On Pod {server.pod.name}, user {user.name} {' and '.join(reasons)}."
        draft.actions.append(SetUser(target(server), user.name, because, digests, rules, server.shard))
        draft.requeue(SOON_S)


def _removal_reason(name: str) -> str:
    if name.startswith(REQUESTED_USER_PREFIX):
        return f"The RedoubtUser of user {name} was deleted or is no longer accepted."
    return f"User {name} was removed from spec.users."


def valid_passwords(
    spec: ClusterSpec, secret: UserSecret, kept: ManagedUser | None, now_s: float
) -> tuple[str, ...]:
    """Return the distinct digests in a user's Secret that the servers must accept.

    Without a transition period, a previous password ends before the time in its key. It stays revoked when
    the period is restored, because the record no longer has it.
    """

    def is_in_transition(digest: str, until_s: float) -> bool:
        return spec.auth.keep_previous_s > 0 and until_s > now_s and (kept is None or digest in kept.digests)

    valid = (one for one, until_s in secret.passwords if until_s is None or is_in_transition(one, until_s))
    return tuple(dict.fromkeys(valid))


def _secret_digests(
    spec: ClusterSpec, view: ClusterView, user: User, kept: ManagedUser | None, draft: Draft, now_s: float
) -> tuple[str, ...]:
    """Return the valid digests in the user's Secret, or () if the Secret is empty or unreadable."""
    secret = view.seen.user_secrets.get(user.password_secret_name)
    if secret is None or isinstance(secret, Unknown):
        return ()
    ends_s = [until_s for _, until_s in secret.passwords if until_s is not None and until_s > now_s]
    if ends_s:
        draft.requeue(max(min(ends_s) - now_s, WAITING_S))
    return valid_passwords(spec, secret, kept, now_s)


def _report_secret(view: ClusterView, user: User, is_kept: bool, draft: Draft) -> None:
    name = user.password_secret_name
    secret = view.seen.user_secrets.get(name)
    if user.is_passwordless or isinstance(secret, Unknown) or (secret is not None and secret.passwords):
        return
    problem = "does not exist" if secret is None else secret.problem
    consequence = "keeps its current passwords" if is_kept else "cannot be created without a password"
    draft.block(
        Blocker(
            BlockerReason.PASSWORD_MISSING,
            f"Secret {name} {problem}. User {user.name} {consequence}.",
            f"Store a password in Secret {name} under any key, or correct spec.users.passwordSecretName.",
        )
    )


def _report_refusal(view: ClusterView, user: User, draft: Draft) -> None:
    errors = ((one.pod.name, rule_error(view, one, user.name, user.acl)) for one in view.servers)
    pod, text = next(((pod, text) for pod, text in errors if text), ("", ""))
    if text:
        draft.block(
            Blocker(
                BlockerReason.USER_REFUSED,
                f"Pod {pod} rejected ACL user {user.name}: {text}",
                f"Correct spec.users.acl of user {user.name}. Until then, the user is unchanged.",
            )
        )


def rule_error(view: ClusterView, server: Server, name: str, rules: Sequence[str]) -> str:
    """Return the error with which the server rejected these rules, or ""."""
    asked = (refusal_key(name, rules),)
    return next(
        (
            one.text
            for one in view.seen.refusals
            if one.pod_uid == server.pod.uid and one.directives == asked and one.text.startswith(RULE_REFUSED)
        ),
        "",
    )


def refusal_key(name: str, rules: Sequence[str]) -> tuple[str, str]:
    """Return the key under which rejected rules are remembered, in the form of a `user` directive."""
    return f"user {name}", " ".join(rules)


def reported_users(view: ClusterView, server: Server) -> Mapping[str, AclUser] | None:
    """Return a member's ACL users, or None if they could not be read."""
    member = view.seen.member(server.pod)
    users = NOT_QUERIED if member is None else member.users
    return None if isinstance(users, Unknown) else users


def _is_deleted_everywhere(view: ClusterView, name: str) -> bool:
    """Return whether no member has the user or can come back with the user."""
    for server in view.servers:
        if server.state is ServerState.UNREACHABLE:
            return False
        if server.state is ServerState.REACHABLE and not _lacks(view, server, name):
            return False
    return True


def _lacks(view: ClusterView, server: Server, name: str) -> bool:
    users = reported_users(view, server)
    return users is not None and name not in users


def has_rules(spec: ClusterSpec, view: ClusterView, server: Server, user: User) -> bool:
    """Return whether the user is enabled on a member and has exactly the rules of the spec."""
    shown = (reported_users(view, server) or {}).get(user.name)
    return shown is not None and shown.is_on and _has_same_rules(spec, shown, user.acl)


def _has_same_rules(spec: ClusterSpec, shown: AclUser, rules: Sequence[str]) -> bool:
    sees_all = spec.config.get(CHANNELS_BY_DEFAULT, "").lower() == "allchannels"
    # ACL LIST prints all channel rules explicitly, so acl-pubsub-default applies only to the spec's rules.
    return normal_form(split_rules(shown.rules)) == normal_form(rules, sees_all_channels=sees_all)
