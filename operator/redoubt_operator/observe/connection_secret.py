"""Read the Secret `<cluster>-connection`.

The observation has only the digest of the password.
"""

import base64

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import SECRETS, Json
from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE, data_of
from redoubt_operator.model.connection import Connection, ConnectionSecret, Endpoint, connection_data
from redoubt_operator.model.connection_keys import recorded_keys
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.observation import ClusterMeta, Seen, Unknown
from redoubt_operator.observe.objects import or_unknown
from redoubt_operator.observe.ownership import as_foreign, is_own


async def observe_connection_secret(kube: Kube, meta: ClusterMeta) -> Seen[ConnectionSecret | None]:
    """Return the Secret, or None if the Secret does not exist."""
    secret = await or_unknown(kube.get(SECRETS, meta.namespace, names.connection_secret_name(meta.name)))
    if secret is None or isinstance(secret, Unknown):
        return secret
    version = secret["metadata"]["resourceVersion"]
    if not is_own(secret, meta):
        return ConnectionSecret(version, foreign_owner=as_foreign({"kind": "Secret", **secret}, meta).owner)
    endpoint = Endpoint(secret_text(secret, "host"), secret_text(secret, CA_BUNDLE))
    username, password = secret_text(secret, "username"), secret_text(secret, names.SECRET_KEY)
    keys = recorded_keys(secret)
    is_consistent = connection_data(endpoint, username, password, keys).items() <= data_of(secret).items()
    content = Connection(endpoint, username, digest_of(password), keys) if is_consistent else None
    return ConnectionSecret(version, content, added_keys=tuple(keys))


def secret_text(secret: Json, key: str) -> str:
    """Return one value of a Secret, or "" if the key is missing."""
    return base64.b64decode(data_of(secret).get(key) or "").decode(errors="replace")
