"""Apply and rotate the password of the `default` user without downtime.

When the Secret changes, or the spec names another Secret, no client may be rejected and no replica may lose
its master. Each step therefore waits until the previous step is observed:

1. The operator stores the new password in its password record (model/password_record.py).
2. Every member accepts the new password in addition to the current password.
3. The new password becomes the working password. Members use it for replication, and the status reports it.
4. The previous password expires after `auth.keepPreviousFor`.

The record is the only state. Each reconcile compares every member with the record, which also corrects a
container that restarted with an older or newer mounted file.

Pods mount the record, so they start even if the user's Secret is missing, and a new Secret name restarts
nothing. Pods of template version 1 mount the user's Secret. A new name replaces those Pods, but only after
step 3, so never too early and never for a Secret that does not exist.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import CreateSecret, SetPasswords, StorePasswords
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.observation import AuthSecret, Observation, Unknown
from redoubt_operator.model.password_record import (
    InternalUserStage,
    Login,
    Password,
    PasswordRecord,
    PasswordState,
    RecordSecret,
)
from redoubt_operator.plan.auth.auto_rotation import rotate_when_due, start_rotation_clock
from redoubt_operator.plan.auth.internal_users import (
    infer_stage,
    internal_users_accept,
    next_stage,
    reconcile_internal_users,
    replication_user,
    should_be_nopass,
)
from redoubt_operator.plan.auth.users import reconcile_users, record_users
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.origin import recorded_home
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState
from redoubt_operator.plan.manifests import objects
from redoubt_operator.plan.manifests.pods import RECORD_MOUNTED
from redoubt_operator.plan.manifests.startup_config import startup_config
from redoubt_operator.resource.spec import ClusterSpec

# Bounds the valid passwords if the Secret changes every minute. The oldest password expires first.
PREVIOUS_MAX: Final = 16
# A restarted container can load an expired password from its mounted file, which is up to a minute old.
ENDED_MAX: Final = 16


def with_mounted_secret(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with the Secret name from the record, which changes only after the password works."""
    kept = seen.passwords
    if kept is None or isinstance(kept, Unknown) or kept.record is None:
        return spec
    return replace(spec, auth=replace(spec.auth, secret_name=kept.record.mounted or None))


def is_record_ours(seen: Observation) -> bool:
    """Return whether Pods may mount the password record, because no foreign Secret has its name."""
    kept = seen.passwords
    return kept is None or isinstance(kept, Unknown) or kept.record is not None


def working_password(view: ClusterView) -> str:
    """Return the digest of the password that the members use, even if the record is lost."""
    kept = view.seen.passwords
    return kept.record.working if isinstance(kept, RecordSecret) and kept.record else _sent_by_members(view)


def reconcile_passwords(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Take the next step towards the password in the Secret. `spec` has the Secret name that the user
    wrote.
    """
    auth, kept = view.seen.auth, view.seen.passwords
    if isinstance(auth, Unknown) or isinstance(kept, Unknown):
        draft.requeue(WAITING_S)
        return
    record = None if kept is None else kept.record
    if kept is not None and record is None:
        draft.block(_name_conflict(view))
        sent = _sent_by_members(view)
        # Pods then mount the user's Secret, and could not join with a different password.
        if sent and (auth is None or auth.password_hash != sent):
            draft.can_create_pods = False
    _ensure_secret(spec, view, auth, record, draft)
    if record is None:
        if kept is None:
            _create_record(spec, view, auth, draft, now_s)
        return
    reconcile_internal_users(spec, view, record, draft)  # First: changes to `default` may depend on them.
    for server in view.reachable_servers:
        _sync_member(view, server, record, draft)
    reconcile_users(spec, view, record, draft)
    assert kept is not None
    _advance_record(spec, view, auth, kept, record, draft, now_s)


def retain_record(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Apply `storage.reclaim: Retain` to the password record of a paused cluster."""
    kept = view.seen.passwords
    if kept is None or isinstance(kept, Unknown) or kept.record is None:
        return
    if kept.owner_uid and objects.retains_secrets(spec):
        draft.do(StorePasswords(kept.record, kept.resource_version, True, "spec.storage.reclaim is Retain."))


# --- The Secrets ------------------------------------------------------------------------------------------


def _ensure_secret(
    spec: ClusterSpec, view: ClusterView, auth: AuthSecret | None, record: PasswordRecord | None, draft: Draft
) -> None:
    """Recreate a missing generated Secret with the servers' password, or report a missing user Secret."""
    meta = view.seen.meta
    if auth is not None and auth.password_hash:
        return
    is_generated = record is None or record.is_generated or record.mounted != ""
    if auth is None and spec.auth.secret_name is None and is_generated:
        digest = _newest(record) or _sent_by_members(view)
        because = (
            "Recreating the deleted password Secret with the same password."
            if digest
            else "Generating the initial password."
        )
        manifest = objects.auth_secret(meta)
        draft.do(
            CreateSecret(
                manifest,
                because,
                digest=digest,
                outlives_cluster=objects.retains_secrets(spec),
                is_nopass=not spec.auth.enabled,
            ),
            SOON_S if digest else WAITING_S,
        )
        return
    name = objects.auth_secret_name(spec, meta)
    problem = "does not exist" if auth is None else auth.problem
    consequence = " The cluster keeps its current password." if view.reachable_servers else ""
    alternative = ", or correct spec.auth.secretName or spec.auth.secretKey" if spec.auth.secret_name else ""
    draft.block(
        Blocker(
            BlockerReason.PASSWORD_MISSING,
            f"Secret {name} {problem}.{consequence}",
            f"Store a password in Secret {name} under the key {spec.auth.secret_key}{alternative}.",
        )
    )


def _create_record(
    spec: ClusterSpec, view: ClusterView, auth: AuthSecret | None, draft: Draft, now_s: float
) -> None:
    """Create the record from the members' password, or from the Secret if there are no members yet."""
    sent = _sent_by_members(view)
    digest = sent or ("" if auth is None else auth.password_hash)
    if not digest:
        return
    # The Secret may have changed. Pods mount the record, so a wrong one would overwrite their password file.
    if not sent and (_is_locked_out(view) or any(map(view.must_wait_for, view.servers))):
        draft.requeue(WAITING_S)
        return
    logins = [one for server in view.reachable_servers if (one := _login(view, server))]
    record = PasswordRecord(
        (Password(digest, PasswordState.WORKING, used_since_s=float(int(now_s))),),
        mounted=spec.auth.secret_name or "",
        is_generated=auth is not None and auth.is_generated,
        accounts=infer_stage(logins),
    )
    if not spec.auth.enabled and (not view.servers or any(one.is_nopass for one in logins)):
        record = record.with_nopass()
    because = "Recording the password so that the operator can authenticate if the Secret changes."
    draft.do(StorePasswords(record, "", objects.retains_secrets(spec), because))


def _name_conflict(view: ClusterView) -> Blocker:
    name = names.password_record_name(view.seen.meta.name)
    return Blocker(
        BlockerReason.NAME_TAKEN,
        f"Secret {name} exists but is not the operator's password record, so the password cannot be rotated.",
        f"Delete Secret {name}, after copying it to another name if you need it. The cluster keeps running.",
    )


def _newest(record: PasswordRecord | None) -> str:
    return "" if record is None else record.next or record.working


# --- The record -------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _MemberLogins:
    """The passwords that the running members accept and send. `logins` is None if any member is unknown."""

    logins: Sequence[Login] | None

    def accept(self, digest: str) -> bool:
        return self.logins is not None and all(digest in one.accepted for one in self.logins)

    def send(self, digest: str) -> bool:
        return self.logins is not None and all(digest == one.sent for one in self.logins)


def _member_logins(view: ClusterView, record: PasswordRecord) -> _MemberLogins:
    logins = []
    for server in view.servers:
        if server.state is ServerState.REACHABLE:
            login = _login(view, server)
            if login is None:
                return _MemberLogins(None)
            accepted = record.valid if record.is_nopass and login.is_nopass else login.accepted
            both = (one for one in accepted if internal_users_accept(view, server, record, one))
            logins.append(replace(login, accepted=tuple(both)))
        elif view.must_wait_for(server):
            return _MemberLogins(None)
    return _MemberLogins(logins)


def _advance_record(
    spec: ClusterSpec,
    view: ClusterView,
    auth: AuthSecret | None,
    kept: RecordSecret,
    record: PasswordRecord,
    draft: Draft,
    now_s: float,
) -> None:
    """Store the next state of the record, if a step is possible."""
    members = _member_logins(view, record)
    wanted = "" if auth is None else auth.password_hash
    name = objects.auth_secret_name(spec, view.seen.meta)
    after, because = record, ""
    if wanted and wanted not in (record.working, record.next):
        because = f"Secret {name} has a new password."
        after = _with_next(record, wanted, now_s)
    elif wanted == record.working and record.next:
        because = f"Secret {name} was reverted to the current password."
        after = _replaced(record, PasswordState.NEXT, now_s)
    elif record.next:
        if members.accept(record.next):
            because = f"Every member accepts the new password in Secret {name}."
            after = _with_next_working(record, now_s)
    elif members.send(record.working):
        mounts_user_secret = any(one.pod.template < RECORD_MOUNTED for one in view.servers)
        after, because = _finish_rotation(spec, record, wanted, now_s, mounts_user_secret=mounts_user_secret)
    if auth is not None and spec.auth.secret_name is None and auth.is_generated != record.is_generated:
        because = (
            because or f"Secret {name} was {'' if auth.is_generated else 'not '}created by the operator."
        )
        after = replace(after, is_generated=auth.is_generated)
    if (counted := start_rotation_clock(spec, view.seen.meta, auth, after, now_s)) != after:
        because = because or f"Starting the rotation interval for the password in Secret {name}."
        after = counted
    users, reason = record_users(spec, view, record, draft, now_s)
    if reason:
        because = f"{because} {reason}" if because else reason
        after = replace(after, users=users)
    owner_uid = "" if objects.retains_secrets(spec) else view.seen.meta.uid
    if kept.owner_uid != owner_uid:
        because = (
            because or "Aligning the owner of the password record with the reclaim policy of the volumes."
        )
    accounts, reason = next_stage(spec, view, record)
    if reason and not because:
        because = reason
        after = replace(after, accounts=accounts)
    if (is_nopass := should_be_nopass(spec, view, record)) != record.is_nopass:
        because = because or f"spec.auth.enabled is now {'false' if is_nopass else 'true'}."
        after = replace(after, is_nopass=is_nopass)
    if kept.startup_digest != digest_of(startup_config(after)):
        because = because or "Updating the ACL users that the servers load at startup."
    if kept.home != recorded_home(view.seen):
        because = because or "Recording where the cluster runs, so that a restored copy is recognized."
    if because:
        draft.do(StorePasswords(after, kept.resource_version, objects.retains_secrets(spec), because))
    elif not record.next and members.send(record.working):
        rotate_when_due(spec, view.seen.meta, auth, record, draft, now_s)
    ends_at_s = valid_until(spec, after)
    if record.next:
        draft.requeue(WAITING_S)
    elif ends_at_s is not None:
        draft.requeue(max(ends_at_s - now_s, WAITING_S))


def _finish_rotation(
    spec: ClusterSpec, record: PasswordRecord, wanted: str, now_s: float, *, mounts_user_secret: bool
) -> tuple[PasswordRecord, str]:
    """Switch the mounted Secret, or expire previous passwords. All members use the working password."""
    mounted = spec.auth.secret_name or ""
    if mounts_user_secret and wanted == record.working and record.mounted != mounted:
        return replace(
            record, mounted=mounted
        ), "Every member uses the password in the Secret that the Pods will mount."
    passwords = [
        replace(one, state=PasswordState.ENDED)
        if one.state is PasswordState.PREVIOUS and now_s - one.replaced_at_s >= spec.auth.keep_previous_s
        else one
        for one in record.passwords
    ]
    if tuple(passwords) == record.passwords:
        return record, ""
    return replace(record, passwords=tuple(passwords)), "A previous password has expired."


def _with_next(record: PasswordRecord, digest: str, now_s: float) -> PasswordRecord:
    before = _replaced(record, PasswordState.NEXT, now_s)
    others = [one for one in before.passwords if one.digest != digest]
    return replace(record, passwords=_limited([Password(digest, PasswordState.NEXT), *others]))


def _with_next_working(record: PasswordRecord, now_s: float) -> PasswordRecord:
    before = _replaced(record, PasswordState.WORKING, now_s)
    passwords = (
        replace(one, state=PasswordState.WORKING, used_since_s=float(int(now_s)))
        if one.state is PasswordState.NEXT
        else one
        for one in before.passwords
    )
    return replace(record, passwords=tuple(passwords))


def _replaced(record: PasswordRecord, use: PasswordState, now_s: float) -> PasswordRecord:
    """Return the record with the password in the given state demoted to a previous password."""
    passwords = (
        Password(one.digest, PasswordState.PREVIOUS, float(int(now_s))) if one.state is use else one
        for one in record.passwords
    )
    return replace(record, passwords=tuple(passwords))


def _limited(passwords: Sequence[Password]) -> tuple[Password, ...]:
    """Enforce `PREVIOUS_MAX` and `ENDED_MAX` by expiring and dropping the oldest passwords."""
    previous = [one for one in passwords if one.state is PasswordState.PREVIOUS][PREVIOUS_MAX:]
    kept = [replace(one, state=PasswordState.ENDED) if one in previous else one for one in passwords]
    forgotten = [one for one in kept if one.state is PasswordState.ENDED][ENDED_MAX:]
    return tuple(one for one in kept if one not in forgotten)


# --- The servers ------------------------------------------------------------------------------------------


def _sync_member(view: ClusterView, server: Server, record: PasswordRecord, draft: Draft) -> None:
    """Make a member accept all valid passwords and no expired password, and send the working password."""
    login = _login(view, server)
    if login is None:
        return
    missing = tuple(one for one in record.valid if one not in login.accepted)
    ended = tuple(one for one in record.ended if one in login.accepted)
    if record.is_nopass:
        missing = ended = ()
    is_nopass = record.is_nopass and not login.is_nopass
    sent = "" if login.sent == record.working else record.working
    sent_as = None if login.sent_as == replication_user(record) else replication_user(record)
    is_on = None if login.is_on is (record.accounts is not InternalUserStage.ALONE) else not login.is_on
    if not (missing or ended or sent or is_nopass) and sent_as is None and is_on is None:
        return
    reasons = [
        *(["does not accept every valid password"] if missing else []),
        *(["still requires a password"] if is_nopass else []),
        *(["accepts an expired password"] if ended else []),
        *(["does not use the current password for replication"] if sent else []),
        *([f"authenticates to other members as {login.sent_as or 'default'}"] if sent_as is not None else []),
        *([f"has the default user {'enabled' if login.is_on else 'disabled'}"] if is_on is not None else []),
    ]
    because = f"Pod {server.pod.name} {' and '.join(reasons)}."
    action = SetPasswords(
        target(server),
        because,
        sent=sent,
        sent_as=sent_as,
        is_on=is_on,
        is_nopass=is_nopass,
        shard=server.shard,
    )
    if ended and len(record.valid) == 1:
        action = replace(action, only=record.working)
    else:
        action = replace(action, added=missing, removed=ended)
    draft.actions.append(action)
    draft.requeue(SOON_S)


def _login(view: ClusterView, server: Server) -> Login | None:
    member = view.seen.member(server.pod)
    return None if member is None or isinstance(member.login, Unknown) else member.login


def _sent_by_members(view: ClusterView) -> str:
    """Return the digest of the password that most members use for replication."""
    sent = [
        login.sent
        for one in view.reachable_servers
        if (login := _login(view, one)) is not None and login.sent
    ]
    return max(sorted(set(sent)), key=sent.count, default="")


def _is_locked_out(view: ClusterView) -> bool:
    return any(isinstance(one.answer, Unknown) and is_wrong_password(one.answer) for one in view.servers)


def is_wrong_password(answer: Unknown) -> bool:
    """Return whether a server rejects every password that the operator knows."""
    return answer.reason.startswith("WRONGPASS")


def valid_until(spec: ClusterSpec, record: PasswordRecord) -> float | None:
    """Return when the last previous password expires, or None if there is none."""
    replaced_s = (one.replaced_at_s for one in record.passwords if one.state is PasswordState.PREVIOUS)
    latest_s = max(replaced_s, default=None)
    return None if latest_s is None else latest_s + spec.auth.keep_previous_s
