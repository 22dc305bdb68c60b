"""Execute the password and ACL user actions on Secrets and servers.

Actions carry only digests, so that no password can reach a log or an Event. Only this module resolves digests
to passwords. A new password is verified by a login on a separate connection before anything relies on it.
"""

import time
from dataclasses import replace
from typing import Any

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import SECRETS
from redoubt_operator.model import identity, names
from redoubt_operator.model.actions import (
    CreateSecret,
    DeleteUser,
    JoinSite,
    ReplacePassword,
    SetPasswords,
    SetUser,
    StorePasswords,
    TrustMembers,
)
from redoubt_operator.model.keyring import Keyring, new_password, secret_value
from redoubt_operator.model.observation import ClusterMeta, Observation
from redoubt_operator.model.password_record import (
    Password,
    PasswordRecord,
    PasswordState,
    render_record_secret,
)
from redoubt_operator.plan.core.origin import recorded_home
from redoubt_operator.plan.manifests import objects
from redoubt_operator.plan.manifests.startup_config import startup_config
from redoubt_operator.resource import sites
from redoubt_operator.servers.connections import ConnectionPool, connect


async def create_secret(kube: Kube, action: CreateSecret, seen: Observation, keyring: Keyring) -> bool:
    """Create the user-facing Secret. A new password is first written to the password record."""
    digest = action.digest
    if not digest:
        digest = keyring.add(new_password())
        password = Password(digest, PasswordState.WORKING, used_since_s=float(int(time.time())))
        record = PasswordRecord((password,), is_generated=True)
        if action.is_nopass:
            record = record.with_nopass()
        kept = _rendered(seen, record, keyring, outlives_cluster=action.outlives_cluster)
        if not await kube.create(kept) and seen.passwords is None:
            raise ApiError(
                409, "AlreadyExists", f"Secret {kept['metadata']['name']} was created concurrently"
            )
    data = {names.SECRET_KEY: secret_value(keyring.password(digest))}
    return await kube.create({**action.manifest, "data": data})


async def replace_password(kube: Kube, action: ReplacePassword, meta: ClusterMeta) -> None:
    """Write a new password to the generated Secret. Fails with 409 if the Secret changed meanwhile.

    The rotation then proceeds as for a password that a user wrote.
    """
    patch = {
        "metadata": {"resourceVersion": action.resource_version},
        "data": {names.SECRET_KEY: secret_value(new_password())},
    }
    await kube.merge_patch(SECRETS, meta.namespace, names.auth_secret_name(meta.name), patch)


async def store_passwords(kube: Kube, action: StorePasswords, seen: Observation, keyring: Keyring) -> bool:
    """Write the password record. Fails with 409 if the record changed after it was observed."""
    kept = _rendered(seen, action.record, keyring, outlives_cluster=action.outlives_cluster)
    if not action.resource_version:
        return await kube.create(kept)
    kept["metadata"]["resourceVersion"] = action.resource_version
    await kube.merge_patch(SECRETS, seen.meta.namespace, kept["metadata"]["name"], kept)
    return True


async def set_passwords(
    pool: ConnectionPool, action: SetPasswords, keyring: Keyring, deadline_s: float
) -> None:
    """Set a server's accepted passwords, verify them, and only then set masterauth.

    Raises ConnectionFailed or CommandRefused.
    """
    connection = pool.existing(action.target.uid)
    if action.is_nopass:
        await connection.call("ACL", "SETUSER", "default", "nopass", deadline_s=deadline_s)
    elif action.only:
        only = keyring.password(action.only)
        await connection.call("CONFIG", "SET", "requirepass", only, deadline_s=deadline_s, secrets=[only])
    elif action.added or action.removed:
        rules = [f"#{digest}" for digest in action.added] + [f"!{digest}" for digest in action.removed]
        digests = (*action.added, *action.removed)
        await connection.call("ACL", "SETUSER", "default", *rules, deadline_s=deadline_s, secrets=digests)
    for digest in (*action.added, *([action.only] if action.only else [])):
        proof = await connect(connection.address, [keyring.password(digest)], lambda: None)
        connection.password = proof.password
        proof.close()
    if action.sent:
        sent = keyring.password(action.sent)
        await connection.call("CONFIG", "SET", "masterauth", sent, deadline_s=deadline_s, secrets=[sent])
    if action.sent_as is not None:
        await connection.call("CONFIG", "SET", "masteruser", action.sent_as, deadline_s=deadline_s)
    if action.is_on is not None:
        if not action.is_on:
            own = replace(connection.address, users=(names.OPERATOR_USER,))
            (await connect(own, [connection.password], lambda: None)).close()
        word = "on" if action.is_on else "off"
        await connection.call("ACL", "SETUSER", "default", word, deadline_s=deadline_s)


async def change_user(pool: ConnectionPool, action: SetUser | DeleteUser, deadline_s: float) -> None:
    """Create, change or delete an ACL user. Raises ConnectionFailed or CommandRefused."""
    connection = pool.existing(action.target.uid)
    if isinstance(action, DeleteUser):
        await connection.call("ACL", "DELUSER", action.name, deadline_s=deadline_s)
        return
    digests = [f"#{digest}" for digest in action.digests]
    # A single command is atomic, so no client sees the user without its passwords.
    if action.rules is None:
        rules = ["resetpass", *digests]
    else:
        rules = ["reset", "on", *digests, *action.rules]
    await connection.call(
        "ACL", "SETUSER", action.name, *rules, deadline_s=deadline_s, secrets=action.digests
    )


async def join_site(pool: ConnectionPool, action: JoinSite, keyring: Keyring, deadline_s: float) -> None:
    """Set the site directives in one command, so that the password never applies without its CA."""
    secrets = [keyring.password(action.password)] if action.password else []
    pairs = [*action.directives, *((sites.PASSWORD, one) for one in secrets)]
    words = [text for pair in pairs for text in pair]
    connection = pool.existing(action.target.uid)
    await connection.call("CONFIG", "SET", *words, deadline_s=deadline_s, secrets=secrets)


async def trust_members(
    pool: ConnectionPool, action: TrustMembers, meta: ClusterMeta, keyring: Keyring, deadline_s: float
) -> None:
    """Send the member key to a server. Raises ConnectionFailed or CommandRefused."""
    key = identity.member_key(meta.uid, keyring.password(action.password))
    words = [action.target.uid, identity.cluster_id(meta.namespace, meta.uid)]
    words += [identity.key_id(meta.uid, action.password), key, "ADD" if action.keeps_other_keys else "ONLY"]
    words += [*action.exempt_ips, *(("PODS", *action.pod_ips) if action.pod_ips else ())]
    connection = pool.existing(action.target.uid)
    await connection.call("REDOUBT", "TRUST", *words, deadline_s=deadline_s, secrets=[key])


def _rendered(
    seen: Observation, record: PasswordRecord, keyring: Keyring, *, outlives_cluster: bool
) -> dict[str, Any]:
    owner = None if outlives_cluster else objects.owner_reference(seen.meta)
    secret = render_record_secret(seen.meta.name, seen.meta.namespace, owner, record, keyring)
    secret["data"][names.START_KEY] = secret_value(startup_config(record))
    if home := recorded_home(seen):
        secret["metadata"]["annotations"] = {names.ANNOTATION_HOME: home}
    return secret
