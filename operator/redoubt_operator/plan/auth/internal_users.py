"""Move the operator and the members between the `default` user and dedicated ACL users.

`auth.defaultUser: Disabled` takes effect in stages. Members in adjacent stages can authenticate to each
other, so the cluster advances only after every member is observed in the current stage:

    SHARED  The operator and the members authenticate as `default`.
    MADE    The servers also have the internal users (resource/internal_users.py).
    USED    The operator and the members authenticate as the internal users.
    ALONE   `default` is disabled.

`auth.enabled: false` stops at USED and then makes `default` a `nopass` user. Such a user rejects AUTH without
a user name, so the members need the internal users. A new cluster starts in that state.

The password record stores the stage. From USED on, the startup config contains the users too. Pods that do
not mount that file are replaced before USED, because a container that restarts while no operator runs would
lack both users. The kubelet updates the file about a minute late. The next reconcile corrects a container
that started with an older file.

The internal users always have the passwords of `default`. passwords.py rotates all three in the same steps.
"""

from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import MEMBER_USER
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.password_record import InternalUserStage, Login, ManagedUser, PasswordRecord
from redoubt_operator.plan.auth.users import has_rules, reported_users, rule_error, sync_user
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState
from redoubt_operator.plan.manifests.pods import USERS_MOUNTED
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.internal_users import INTERNAL_USERS
from redoubt_operator.resource.spec import ClusterSpec

_REASONS: Final = {
    InternalUserStage.MADE: "Creating dedicated ACL users for the operator and for replication.",
    InternalUserStage.USED: "Every member has the dedicated ACL users for the operator and for replication.",
    InternalUserStage.ALONE: "The operator and the members no longer authenticate as the default user.",
}
_REASONS_BACK: Final = {
    InternalUserStage.USED: "Enabling the default user again.",
    InternalUserStage.MADE: "The default user is enabled on every member.",
}


def reconcile_internal_users(
    spec: ClusterSpec, view: ClusterView, record: PasswordRecord, draft: Draft
) -> None:
    """Give every reachable member both internal users, with all valid passwords."""
    if record.accounts is InternalUserStage.SHARED:
        return
    for user in INTERNAL_USERS:
        kept = ManagedUser(user.name, record.valid)
        for server in view.reachable_servers:
            sync_user(spec, view, server, user, kept, is_everywhere=True, draft=draft)
            if text := rule_error(view, server, user.name, user.acl):
                draft.block(
                    Blocker(
                        BlockerReason.USER_REFUSED,
                        f"Pod {server.pod.name} rejected ACL user {user.name}: {text}",
                        "This image does not support the internal users. Use a newer image, or set "
                        "spec.auth.defaultUser to Enabled and spec.auth.enabled to true.",
                    )
                )


def next_stage(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> tuple[InternalUserStage, str]:
    """Return the stage to record and the reason for the change. The reason is "" if nothing changes."""
    now = record.accounts
    if record.is_nopass:
        return now, ""
    last = InternalUserStage.ALONE if spec.auth.enabled else InternalUserStage.USED
    if spec.auth.needs_internal_users and now <= last:
        if now < last and not record.next and _is_stage_reached(spec, view, record):
            following = InternalUserStage(now + 1)
            is_mounted = all(one.pod.template >= USERS_MOUNTED for one in view.servers)
            if following is InternalUserStage.MADE or is_mounted:
                return following, _REASONS[following]
    elif now is InternalUserStage.ALONE or (
        now is InternalUserStage.USED and _is_stage_reached(spec, view, record)
    ):
        following = InternalUserStage(now - 1)
        return following, _REASONS_BACK[following]
    return now, ""


def should_be_nopass(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> bool:
    """Return whether `default` should need no password now. Requiring a password never waits."""
    if spec.auth.enabled or record.accounts is not InternalUserStage.USED:
        return False
    return record.is_nopass or _is_stage_reached(spec, view, record)


def is_nopass_change_pending(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> bool:
    """Return whether some member may not follow `auth.enabled` yet."""
    if record.is_nopass == spec.auth.enabled:
        return True
    if (
        spec.auth.enabled
        and record.accounts is InternalUserStage.USED
        and not _is_stage_reached(spec, view, record)
    ):
        return True  # An unreachable member may still be open.
    logins = (member.login for member in view.seen.members)
    return any(isinstance(one, Login) and one.is_nopass != record.is_nopass for one in logins)


def replication_user(record: PasswordRecord) -> str:
    """Return the value of `masteruser`, which is "" for `default`."""
    return MEMBER_USER if record.accounts >= InternalUserStage.USED else ""


def internal_users_accept(view: ClusterView, server: Server, record: PasswordRecord, digest: str) -> bool:
    """Return whether the internal users accept a password. Always true before stage USED."""
    if record.accounts < InternalUserStage.USED:
        return True
    users = reported_users(view, server) or {}
    return all(one.name in users and digest in users[one.name].digests for one in INTERNAL_USERS)


def pending_default_user_change(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> str:
    """Return a sentence if `default` should be disabled and is not yet, or else ""."""
    if spec.auth.default_user is not DefaultUser.DISABLED:
        return ""
    if record.accounts is not InternalUserStage.ALONE:
        return "The default user is still enabled on some members."
    if _is_stage_reached(spec, view, record):
        return ""
    return "The operator cannot confirm that the default user is disabled on every member."


def infer_stage(logins: list[Login]) -> InternalUserStage:
    """Infer the stage from the members after the password record was lost."""
    if logins and not any(one.is_on for one in logins):
        return InternalUserStage.ALONE
    return InternalUserStage.USED if any(one.sent_as for one in logins) else InternalUserStage.SHARED


def _is_stage_reached(spec: ClusterSpec, view: ClusterView, record: PasswordRecord) -> bool:
    """Return whether every member that may be running is observed in the recorded stage."""
    for server in view.servers:
        if server.state is ServerState.REACHABLE:
            member = view.seen.member(server.pod)
            login = None if member is None else member.login
            if login is None or isinstance(login, Unknown) or login.is_nopass != record.is_nopass:
                return False
            if login.sent_as != replication_user(record) or login.is_on is (
                record.accounts is InternalUserStage.ALONE
            ):
                return False
            if record.accounts is not InternalUserStage.SHARED and not _has_internal_users(
                spec, view, server, record
            ):
                return False
        elif view.must_wait_for(server):
            return False
    return True


def _has_internal_users(spec: ClusterSpec, view: ClusterView, server: Server, record: PasswordRecord) -> bool:
    users = reported_users(view, server) or {}
    return all(
        one.name in users
        and set(users[one.name].digests) == set(record.valid)
        and has_rules(spec, view, server, one)
        for one in INTERNAL_USERS
    )
