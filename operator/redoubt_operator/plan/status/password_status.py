"""Compute the PasswordApplied condition and `status.auth`.

Both change with the steps of a rotation, but not with container restarts. The expiry of the previous password
follows the current value of `auth.keepPreviousFor`.
"""

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import PasswordApplied
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.password_record import PasswordRecord
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.auth.auto_rotation import rotation_due_at_s
from redoubt_operator.plan.auth.internal_users import is_nopass_change_pending
from redoubt_operator.plan.auth.passwords import valid_until
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests import objects
from redoubt_operator.resource.spec import ClusterSpec


def password_applied(spec: ClusterSpec, view: ClusterView, now_s: float) -> Condition:
    """Return the condition that says whether all members use the password in the Secret."""
    seen = view.seen
    auth, kept = seen.auth, seen.passwords
    if isinstance(auth, Unknown) or isinstance(kept, Unknown) or kept is None or kept.record is None:
        return PasswordApplied.NOT_SEEN("The operator has not determined the members' password yet.")
    name, record = objects.auth_secret_name(spec, seen.meta), kept.record
    before = _previous_password_note(spec, record, now_s)
    if auth is None or not auth.password_hash:
        problem = "does not exist" if auth is None else auth.problem
        return PasswordApplied.PASSWORD_MISSING(f"Secret {name} {problem}.{before}")
    if is_nopass_change_pending(spec, view, record):
        return PasswordApplied.AUTH_CHANGES("Some members have not applied spec.auth yet.")
    if auth.password_hash == record.working and record.is_nopass:
        return PasswordApplied.AUTH_DISABLED("Clients need no password (spec.auth.enabled).")
    if auth.password_hash == record.working:
        return PasswordApplied.APPLIED(f"Every member accepts the password in Secret {name}.{before}")
    message = f"Applying the new password in Secret {name}. The previous password is still valid."
    return PasswordApplied.PASSWORD_CHANGES(message)


def describe_auth(spec: ClusterSpec, view: ClusterView, now_s: float) -> dict[str, str]:
    """Return `status.auth`: the Secret version in effect, the old password's expiry and the next rotation."""
    seen = view.seen
    auth, kept = seen.auth, seen.passwords
    if password_applied(spec, view, now_s).status != "True" or auth is None or kept is None:
        return {name: str(value) for name, value in (seen.status.get("auth") or {}).items()}
    assert not isinstance(auth, Unknown) and not isinstance(kept, Unknown) and kept.record is not None
    row = {"secretName": auth.name, "resourceVersion": auth.resource_version}
    ends_at_s = valid_until(spec, kept.record)
    if ends_at_s is not None:
        row["previousValidUntil"] = rfc3339(ends_at_s)
    next_at_s = rotation_due_at_s(spec, seen.meta, auth, kept.record)
    if next_at_s is not None:
        row["nextChangeAt"] = rfc3339(next_at_s)
    return row


def _previous_password_note(spec: ClusterSpec, record: PasswordRecord, now_s: float) -> str:
    ends_at_s = valid_until(spec, record)
    if ends_at_s is None:
        return ""
    if ends_at_s <= now_s:
        return " The previous password expires as soon as every member uses the new password."
    return f" The previous password is valid until {rfc3339(ends_at_s)}."
