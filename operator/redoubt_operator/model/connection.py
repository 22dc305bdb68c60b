"""The content of a connection Secret, from which an application connects to a cluster.

A cluster and each RedoubtUser have one such Secret. The key names are a public interface. Every key is always
present, because a Pod does not start if a `secretKeyRef` names a missing key.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote

from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE
from redoubt_operator.model.connection_keys import additional_values
from redoubt_operator.model.keyring import secret_value

SECRET_TYPE: Final = f"{names.GROUP}/connection"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address of a cluster for in-cluster clients."""

    host: str
    ca_bundle: str = field(default="", repr=False)  # The trusted CAs as PEM. Empty means plaintext.


@dataclass(frozen=True, slots=True)
class Connection:
    """An endpoint with an optional login. The password appears only as its digest."""

    endpoint: Endpoint
    username: str = ""
    digest: str = field(default="", repr=False)
    keys: Mapping[str, str] = field(default_factory=dict, hash=False)  # The templates of the additional keys.


@dataclass(frozen=True, slots=True)
class ConnectionSecret:
    """The observed Secret `<cluster>-connection`."""

    resource_version: str
    content: Connection | None = None  # None if keys are missing or contradict each other.
    foreign_owner: str = ""  # Describes the owner of a Secret that does not belong to the cluster.
    added_keys: tuple[str, ...] = ()  # The additional keys that the Secret records.


def connection_data(
    endpoint: Endpoint, username: str, password: str, keys: Mapping[str, str]
) -> Mapping[str, str]:
    """Return the `data` of a connection Secret. `keys` has the templates of the additional keys."""
    scheme = "rediss" if endpoint.ca_bundle else "redis"
    login = f"{quote(username, safe='')}:{quote(password, safe='')}@" if password else ""
    values = {
        "host": endpoint.host,
        "port": str(names.PORT_CLIENT),
        "username": username,
        names.SECRET_KEY: password,
        "uri": f"{scheme}://{login}{endpoint.host}:{names.PORT_CLIENT}",
        CA_BUNDLE: endpoint.ca_bundle,
    }
    values |= additional_values(keys, values)
    return {key: secret_value(value) for key, value in values.items()}
