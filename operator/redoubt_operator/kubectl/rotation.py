"""`kubectl redoubt rotate CLUSTER [USER]`: set a random password and wait until every member accepts it.

The password is written only to the key `password` of the user's Secret, and is never printed. The previous
password stays valid for `auth.keepPreviousFor`. For `default`, the operator keeps the previous password. For
other users, every value in the Secret is a password, so the old value moves to a key that holds its expiry
time (`names.previous_password_key`).

The command refuses a Secret with other keys, because it cannot know which value to replace. The command needs
`get` and `patch` on the Secret.
"""

import asyncio
import time
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, SECRETS, Json
from redoubt_operator.kubectl.operations import POLL_INTERVAL_S, RESULT_TIMEOUT_S, Outcome
from redoubt_operator.model.keyring import new_password, secret_value
from redoubt_operator.model.names import (
    SECRET_KEY,
    auth_secret_name,
    password_valid_until,
    previous_password_key,
)
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec

DEFAULT: Final = "default"


@dataclass(frozen=True, slots=True)
class _PasswordSource:
    """The Secret that holds a user's password."""

    user: str
    secret: str
    keeps_previous: bool  # Whether the old value stays in the Secret.
    key: str = SECRET_KEY


async def rotate(
    kube: Kube, namespace: str, cluster: str, user: str, limit_s: float = RESULT_TIMEOUT_S
) -> Outcome:
    """Write a new password, and wait until every member accepts it. Raises ApiError."""
    manifest = await kube.get(CLUSTERS, namespace, cluster)
    if manifest is None:
        return Outcome(f"RedoubtCluster {cluster} not found in namespace {namespace}", False)
    spec = read_spec(manifest.get("spec") or {})
    if isinstance(spec, InvalidSpec):
        return Outcome(f"the spec of {cluster} is invalid: {'; '.join(spec.messages)}", False)
    source = _source_of(spec, cluster, user)
    if source is None:
        known = ", ".join([DEFAULT, *(one.name for one in spec.users)])
        return Outcome(f"{cluster} has no user {user} in spec.users. Known users: {known}", False)
    if not source.secret:
        return Outcome(f"user {user} logs in by certificate and has no password", False)
    secret = await kube.get(SECRETS, namespace, source.secret)
    if refusal := _refusal(source, secret):
        return Outcome(refusal, False)
    assert secret is not None
    ends_s = time.time() + spec.auth.keep_previous_s
    try:
        written = await kube.merge_patch(SECRETS, namespace, source.secret, _patch(source, secret, ends_s))
    except ApiError as error:
        if not error.is_conflict:
            raise
        return Outcome(
            f"Secret {source.secret} was modified concurrently and was not updated. Try again", False
        )
    done = f"Rotated the password of user {user} in Secret {source.secret} (key {source.key})"
    version = str(written["metadata"]["resourceVersion"])
    if not await _is_applied(kube, namespace, cluster, source, version, limit_s):
        return Outcome(
            f"{done}, but not every member accepts it yet. Run `kubectl redoubt status {cluster}`", False
        )
    if user == DEFAULT and not spec.auth.enabled:
        return Outcome(f"{done}. Clients still need no password, because spec.auth.enabled is false.", True)
    if not spec.auth.keep_previous_s:
        return Outcome(f"{done}. Every member accepts it. The previous password is revoked.", True)
    until = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(ends_s))
    return Outcome(f"{done}. Every member accepts it. The previous password expires at {until}.", True)


def _source_of(spec: ClusterSpec, cluster: str, user: str) -> _PasswordSource | None:
    if user == DEFAULT:
        return _PasswordSource(
            user,
            spec.auth.secret_name or auth_secret_name(cluster),
            keeps_previous=False,
            key=spec.auth.secret_key,
        )
    named = next((one.password_secret_name for one in spec.users if one.name == user), None)
    return None if named is None else _PasswordSource(user, named, keeps_previous=True)


def _refusal(source: _PasswordSource, secret: Json | None) -> str:
    """Return why this Secret cannot be rotated, or an empty string."""
    if secret is None:
        return f"Secret {source.secret} not found. Create it with a password under the key {source.key}"
    others = [
        key
        for key in sorted(secret.get("data") or {})
        if key != SECRET_KEY and password_valid_until(key) is None
    ]
    if others and source.key == SECRET_KEY:  # With `auth.secretKey`, the spec says which value to replace.
        return (
            f"Secret {source.secret} has keys other than {SECRET_KEY} ({', '.join(others)}). Rotate it "
            "manually: add the new password, then remove the old password when no client uses it"
        )
    return ""


def _patch(source: _PasswordSource, secret: Json, ends_s: float) -> Json:
    """Return a patch that sets a new password and removes expired ones, guarded by resourceVersion."""
    data = secret.get("data") or {}
    now_s = time.time()
    has_transition = ends_s > now_s
    previous = {key: until_s for key in data if (until_s := password_valid_until(key)) is not None}
    changed: dict[str, str | None] = {
        key: None for key, until_s in previous.items() if until_s <= now_s or not has_transition
    }
    if source.keeps_previous and has_transition and data.get(SECRET_KEY):
        changed[previous_password_key(ends_s)] = data[SECRET_KEY]
    changed[source.key] = secret_value(new_password())
    return {"metadata": {"resourceVersion": secret["metadata"]["resourceVersion"]}, "data": changed}


async def _is_applied(
    kube: Kube, namespace: str, cluster: str, source: _PasswordSource, version: str, limit_s: float
) -> bool:
    until_s = time.monotonic() + limit_s
    while time.monotonic() < until_s:
        status = (await kube.get(CLUSTERS, namespace, cluster) or {}).get("status") or {}
        rows = [{**(status.get("auth") or {}), "name": DEFAULT}, *(status.get("users") or [])]
        row = next((one for one in rows if one.get("name") == source.user), {})
        if row.get("secretName") == source.secret and row.get("resourceVersion") == version:
            return True
        await asyncio.sleep(POLL_INTERVAL_S)
    return False
