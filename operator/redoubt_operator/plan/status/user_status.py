"""Compute the UsersApplied condition and `status.users`.

A cluster that has only the `default` user has neither.
"""

from typing import Any

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import UsersApplied
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.auth.internal_users import pending_default_user_change
from redoubt_operator.plan.auth.users import all_members_accept, pending_user_changes, valid_passwords
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.spec import ClusterSpec


def users_applied(spec: ClusterSpec, view: ClusterView) -> tuple[Condition, ...]:
    """Return the condition that says whether every member has the wanted ACL users."""
    if not spec.users and spec.auth.default_user is DefaultUser.ENABLED:
        return ()
    kept = view.seen.passwords
    if kept is None or isinstance(kept, Unknown) or kept.record is None:
        return (UsersApplied.NOT_SEEN("The operator has not read the members' ACL users yet."),)
    lacking = [
        *pending_user_changes(spec, view, kept.record),
        pending_default_user_change(spec, view, kept.record),
    ]
    lacking = [one for one in lacking if one]
    if lacking:
        return (UsersApplied.USERS_CHANGE(" ".join(lacking)),)
    return (UsersApplied.APPLIED("Every member has the ACL users in the spec."),)


def describe_users(spec: ClusterSpec, view: ClusterView, now_s: float) -> list[dict[str, Any]]:
    """Return for each user the version of the Secret whose passwords every member accepts."""
    seen = view.seen
    rows = {row.get("name"): dict(row) for row in seen.status.get("users") or ()}
    described = []
    for user in spec.users:
        row = _applied(spec, view, user.name, user.password_secret_name, now_s) or rows.get(user.name)
        if row is not None and not user.is_passwordless:
            described.append(row)
    return described


def _applied(
    spec: ClusterSpec, view: ClusterView, name: str, secret_name: str, now_s: float
) -> dict[str, Any] | None:
    secret, kept = view.seen.user_secrets.get(secret_name), view.seen.passwords
    if secret is None or isinstance(secret, Unknown) or kept is None or isinstance(kept, Unknown):
        return None
    users = () if kept.record is None else kept.record.users
    one = next((one for one in users if one.name == name), None)
    if (
        one is None
        or one.digests != valid_passwords(spec, secret, one, now_s)
        or not all_members_accept(view, one)
    ):
        return None
    return {"name": name, "secretName": secret_name, "resourceVersion": secret.resource_version}
