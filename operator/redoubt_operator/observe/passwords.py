"""Read the password Secrets of a cluster, and keep the cluster's keyring.

Passwords go only into the keyring. The observation has their digests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from itertools import islice
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import (
    Json,
)
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import (
    Key,
)
from redoubt_operator.model.observation import (
    Seen,
    Unknown,
    UserSecret,
)
from redoubt_operator.model.password_record import RecordSecret, read_record_secret
from redoubt_operator.observe import projection
from redoubt_operator.observe.objects import read_secret
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec

PASSWORDS_MAX: Final = 32  # Remembered while there is no password record.


class PasswordReader:
    """Keeps the keyring and the last password record of each cluster."""

    def __init__(self) -> None:
        self._keyrings: dict[Key, Keyring] = {}
        self._records: dict[Key, RecordSecret | None] = {}

    def forget(self, key: Key) -> None:
        """Drop the state of a deleted cluster."""
        self._keyrings.pop(key, None)
        self._records.pop(key, None)

    def keyring(self, key: Key) -> Keyring:
        """Return the keyring that the last `read` filled."""
        return self._keyrings[key]

    def read(
        self, key: Key, secret: Seen[Json | None], record: Seen[Json | None], secret_key: str
    ) -> Seen[RecordSecret | None]:
        """Refill the cluster's keyring and return the record. An unreadable record keeps its last value.

        Without a record, the remembered passwords are the only way to log in after the Secret changes.
        """
        keyring = Keyring()
        if not isinstance(record, Unknown):
            self._records[key] = None if record is None else read_record_secret(record, key.name, keyring)
        if secret is not None and not isinstance(secret, Unknown):
            keyring.add(projection.password(secret, secret_key))
        kept = self._records.get(key)
        if isinstance(record, Unknown) or kept is None or kept.record is None:
            for password in islice(self._keyrings.get(key, ()), PASSWORDS_MAX):
                keyring.add(password)
        self._keyrings[key] = keyring
        return record if isinstance(record, Unknown) and key not in self._records else kept


async def observe_user_secrets(
    kube: Kube, key: Key, spec: ClusterSpec | InvalidSpec
) -> Mapping[str, Seen[UserSecret | None]]:
    """Read the Secrets of `spec.users`, by name."""
    if isinstance(spec, InvalidSpec) or not spec.users:
        return {}
    names = sorted({user.password_secret_name for user in spec.users if not user.is_passwordless})
    found = await asyncio.gather(*(read_secret(kube, key.namespace, name) for name in names))
    return {
        name: one if one is None or isinstance(one, Unknown) else projection.user_secret(one)
        for name, one in zip(names, found, strict=True)
    }
