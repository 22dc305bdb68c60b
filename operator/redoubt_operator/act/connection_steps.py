"""Write the connection Secrets of clusters and of RedoubtUsers.

A write either creates the Secret or is guarded by resourceVersion, so a foreign Secret is never changed.
"""

from collections.abc import Mapping

from redoubt_operator.act.object_steps import NameTaken
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import SECRETS, Json
from redoubt_operator.model import names
from redoubt_operator.model.actions import PublishConnection
from redoubt_operator.model.certificate import data_of
from redoubt_operator.model.connection import SECRET_TYPE, Endpoint, connection_data
from redoubt_operator.model.connection_keys import record_of, recorded_keys
from redoubt_operator.model.custom_metadata import (
    CustomMetadata,
    live_metadata,
    metadata_patch,
    with_metadata,
)
from redoubt_operator.model.keyring import Keyring, digest_of, new_password
from redoubt_operator.model.observation import ClusterMeta
from redoubt_operator.observe import projection
from redoubt_operator.observe.ownership import as_foreign, is_own, is_own_user_secret
from redoubt_operator.plan.manifests import objects


async def publish_connection(
    kube: Kube, action: PublishConnection, meta: ClusterMeta, keyring: Keyring
) -> bool:
    """Write a cluster's connection Secret. Return whether the Secret was written."""
    wanted, name = action.connection, names.connection_secret_name(meta.name)
    password = keyring.password(wanted.digest) if wanted.digest else ""
    data = connection_data(wanted.endpoint, wanted.username, password, wanted.keys)
    if not action.resource_version:
        body = {"type": SECRET_TYPE, "data": data}
        return await kube.create(
            _with_record(objects.owned_object("v1", "Secret", name, meta, body), wanted.keys)
        )
    metadata: Json = {"resourceVersion": action.resource_version}
    if wanted.keys or action.old_keys:
        metadata["annotations"] = record_of(wanted.keys)
    patch = {"metadata": metadata, "data": {**dict.fromkeys(action.old_keys), **data}}
    await kube.merge_patch(SECRETS, meta.namespace, name, patch)
    return True


async def publish_user_secret(
    kube: Kube,
    user: ClusterMeta,
    secret: Json | None,
    endpoint: Endpoint,
    custom: CustomMetadata,
    keys: Mapping[str, str],
) -> str:
    """Bring a RedoubtUser's observed Secret up to date, and return the digest of its password.

    A Secret without a usable password gets a new password. Raises NameTaken or ApiError.
    """
    if secret is not None and not is_own_user_secret(secret, user):
        raise NameTaken(as_foreign({"kind": "Secret", **secret}, user))
    name = names.user_secret_name(user.name)
    password = projection.password(secret or {}) or new_password()
    data = connection_data(endpoint, names.requested_username(user.namespace, user.name), password, keys)
    owners = [{**objects.owner_reference(user), "kind": names.USER_KIND}]
    if secret is None:
        metadata = {
            "name": name,
            "namespace": user.namespace,
            "labels": {names.LABEL_APP: "redoubt", names.LABEL_MANAGED_BY: names.FIELD_MANAGER},
            "ownerReferences": owners,
        }
        body = {"apiVersion": "v1", "kind": "Secret", "type": SECRET_TYPE, "metadata": metadata, "data": data}
        await kube.create_raw(SECRETS, with_metadata(_with_record(body, keys), custom))
    else:
        changes: Json = {**metadata_patch(live_metadata(secret["metadata"]), custom)}
        if not is_own(secret, user):
            changes["ownerReferences"] = owners
        if (old_keys := recorded_keys(secret)) != keys:
            changes["annotations"] = {**changes.get("annotations", {}), **record_of(keys)}
        if changes or not data.items() <= data_of(secret).items():
            guarded = {"resourceVersion": secret["metadata"]["resourceVersion"], **changes}
            patch = {"metadata": guarded, "data": {**dict.fromkeys(old_keys), **data}}
            await kube.merge_patch(SECRETS, user.namespace, name, patch)
    return digest_of(password)


def _with_record(secret: Json, keys: Mapping[str, str]) -> Json:
    return secret | {"metadata": secret["metadata"] | {"annotations": record_of(keys)}} if keys else secret
