"""Choose the ACL user for `kubectl redoubt connect`, and fetch its password.

A Pod has only the password of `default`. For a user in `spec.users`, the plugin reads the user's Secret and
sends the password to the Pod through standard input. Arguments of `kubectl exec` would appear in the audit
log of the API server and in process lists.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import SECRETS, Json
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.model.names import password_valid_until
from redoubt_operator.observe import projection
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.resource.acl_rules import normal_form, split_rules
from redoubt_operator.resource.auth import DefaultUser

# The options of redoubt-cli with which the caller supplies a password.
PASSWORD_OPTIONS: Final = frozenset({"-a", "--pass", "--askpass", "-u"})


@dataclass(frozen=True, slots=True)
class Login:
    """A user from `spec.users` with a current password."""

    user: str
    password: str = field(repr=False)


def is_default_disabled(manifest: Json) -> bool:
    """Return whether the servers refuse `default`. The user stays enabled until a bootstrap completes."""
    auth = (manifest.get("spec") or {}).get("auth") or {}
    restore = (manifest.get("status") or {}).get("restore")
    is_bootstrapping = restore is not None and restore.get("phase") != Phase.COMPLETE
    return auth.get("defaultUser") == DefaultUser.DISABLED and not is_bootstrapping


async def find_login(kube: Kube, manifest: Json, words: list[str]) -> Login | None:
    """Return the login for these redoubt-cli arguments, or None if no Secret is needed. Raises Refused."""
    user = _chosen_user(manifest, words)
    if user is None:
        return None
    name, hint = user["passwordSecretName"], f"To type the password, add `-- --user {user['name']} --askpass`"
    try:
        secret = await kube.get(SECRETS, manifest["metadata"]["namespace"], name) or {}
    except ApiError as error:
        raise Refused(f"cannot read Secret {name}: {error.api_message}. {hint}") from None
    current = (key for key in sorted(secret.get("data") or {}) if password_valid_until(key) is None)
    password = next(filter(None, (projection.password(secret, key) for key in current)), "")
    if not password:
        raise Refused(f"Secret {name} has no password for user {user['name']}. {hint}")
    return Login(user["name"], password)


def _chosen_user(manifest: Json, words: list[str]) -> Json | None:
    """Return the user that `--user` names, or the least restricted user if `default` is disabled."""
    if not PASSWORD_OPTIONS.isdisjoint(words):
        return None
    listed = (manifest.get("spec") or {}).get("users") or ()
    users: list[Json] = [one for one in listed if one.get("passwordSecretName")]
    if "--user" in words[:-1]:
        return next((one for one in users if one["name"] == words[words.index("--user") + 1]), None)
    if not is_default_disabled(manifest):
        return None
    able = (one for one in users if {"~*", "+@all"} <= _rules(one))
    return min(able, key=_has_denied_commands, default=None)


def _has_denied_commands(user: Json) -> bool:
    return any(rule.startswith("-") for rule in _rules(user))


def _rules(user: Json) -> set[str]:
    return set(split_rules(normal_form(split_rules(" ".join(user.get("acl") or ())))))
