"""The operator's record of a cluster's passwords, which guarantees that the operator can always log in.

Servers change passwords one at a time. Meanwhile, users edit their Secret, containers restart with whatever
the kubelet has mounted, and the operator can crash. The operator therefore records each password before any
server receives it. A password has one of these states:

    next      the user's Secret has it, and the servers are being configured
    working   all servers accept it, and use it for replication
    previous  was replaced, and stays valid for `auth.keepPreviousFor`
    ended     is revoked, but a restarting container may still load it from its mounted file

The Secret `<cluster>-auth-in-use` holds the working password under `password`, the record as JSON under
`record`, and the servers' startup configuration. This module only converts the record to and from that
Secret.
"""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum, StrEnum
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.keyring import Keyring, digest_of, secret_value

RECORD_KEY: Final = "record"
HOME_LENGTH_MAX: Final = 100  # A namespace and a UID.


class PasswordState(StrEnum):
    """A password's place in the rotation. The values are stored in the record."""

    NEXT = "next"
    WORKING = "working"
    PREVIOUS = "previous"
    ENDED = "ended"


class InternalUserStage(IntEnum):
    """The stage of moving from `default` to the internal ACL users (plan/auth/internal_users.py)."""

    SHARED = 0
    MADE = 1
    USED = 2
    ALONE = 3


@dataclass(frozen=True, slots=True)
class Password:
    """One password, by digest. Times are Unix seconds."""

    digest: str = field(repr=False)
    state: PasswordState
    replaced_at_s: float = 0.0
    """When another password replaced this one."""
    used_since_s: float = 0.0
    """When this password became the working password, or 0 if that was not recorded."""


@dataclass(frozen=True, slots=True)
class ManagedUser:
    """An ACL user that is in `spec.users`, or was recently removed from it."""

    name: str
    digests: tuple[str, ...] = field(repr=False)
    """The password digests, from the last time that the user's Secret existed."""
    rules: tuple[str, ...] | None = None
    """The last rules that a server accepted, if any. They stay in force if newer rules are refused."""
    is_preexisting: bool = False
    """Whether the user existed before it was listed. The operator never deletes such a user."""
    unlisted_since_s: float = 0.0
    """When the user was removed from `spec.users` (Unix seconds), or 0 while it is listed."""


@dataclass(frozen=True, slots=True)
class PasswordRecord:
    """All passwords of a cluster, the newest first, with the managed users and the mounted Secret."""

    passwords: tuple[Password, ...]
    mounted: str = ""
    """The `auth.secretName` that new Pods mount. Follows the spec only while the Pods mount that Secret."""
    is_generated: bool = False
    """Whether the operator created the Secret `<cluster>-auth`, and may therefore rewrite it."""
    users: tuple[ManagedUser, ...] = ()
    """Recorded before any server gets them, so that the operator knows which users it manages."""
    accounts: InternalUserStage = InternalUserStage.SHARED
    is_nopass: bool = False
    """Whether `default` needs no password. Requires stage USED."""

    def with_nopass(self) -> PasswordRecord:
        """Return the record of a cluster whose `default` user needs no password."""
        return replace(self, accounts=InternalUserStage.USED, is_nopass=True)

    @property
    def working(self) -> str:
        """The digest of the working password."""
        return next(one.digest for one in self.passwords if one.state is PasswordState.WORKING)

    @property
    def used_since_s(self) -> float:
        """When the working password came into use, or 0 if that is unknown."""
        return next(one.used_since_s for one in self.passwords if one.state is PasswordState.WORKING)

    @property
    def next(self) -> str:
        """The digest of the password that is being rolled out, or an empty string."""
        return next((one.digest for one in self.passwords if one.state is PasswordState.NEXT), "")

    @property
    def valid(self) -> tuple[str, ...]:
        """The digests of the passwords that every server must accept."""
        return tuple(one.digest for one in self.passwords if one.state is not PasswordState.ENDED)

    @property
    def ended(self) -> tuple[str, ...]:
        """The digests of the passwords that no server may accept any more."""
        return tuple(one.digest for one in self.passwords if one.state is PasswordState.ENDED)


@dataclass(frozen=True, slots=True)
class Login:
    """The digests of the passwords that a server accepts for `default` and sends as masterauth."""

    accepted: tuple[str, ...] = field(repr=False)
    sent: str = field(repr=False)
    sent_as: str = ""  # masteruser, or empty for `default`.
    is_on: bool = True  # Whether `default` is enabled.
    is_nopass: bool = False  # Whether `default` needs no password.


@dataclass(frozen=True, slots=True)
class AclUser:
    """A user as ACL LIST shows it."""

    is_on: bool
    digests: tuple[str, ...] = field(repr=False)
    rules: str
    """All of the user's permissions, as printed."""


@dataclass(frozen=True, slots=True)
class RecordSecret:
    """The observed Secret that holds the password record."""

    resource_version: str
    owner_uid: str
    record: PasswordRecord | None
    """None if the Secret belongs to another owner or cannot be parsed."""
    startup_digest: str = ""
    """The digest of the servers' startup configuration, or empty if the Secret has none."""
    home: str = ""
    """Where the cluster was first created (plan/core/origin.py). Empty if an older operator wrote it."""


def read_record_secret(manifest: Mapping[str, Any], cluster: str, keyring: Keyring) -> RecordSecret:
    """Parse the record's Secret, and add its passwords to the keyring."""
    metadata = manifest["metadata"]
    owners = metadata.get("ownerReferences") or [{}]
    labels = metadata.get("labels") or {}
    is_ours = (
        labels.get(names.LABEL_MANAGED_BY) == names.FIELD_MANAGER
        and labels.get(names.LABEL_CLUSTER) == cluster
    )
    data = manifest.get("data") or {}
    record = _read_record(data, keyring) if is_ours else None
    startup_digest = base64.b64decode(data.get(names.START_KEY, "")).decode(errors="replace")
    version, owner_uid = metadata.get("resourceVersion", ""), owners[0].get("uid", "")
    home = (metadata.get("annotations") or {}).get(names.ANNOTATION_HOME, "")[:HOME_LENGTH_MAX]
    return RecordSecret(version, owner_uid, record, digest_of(startup_digest), home)


def _read_record(data: Mapping[str, str], keyring: Keyring) -> PasswordRecord | None:
    try:
        written = json.loads(base64.b64decode(data[RECORD_KEY]))
        passwords = tuple(
            Password(
                keyring.add(row["password"]),
                PasswordState(row["use"]),
                float(row["replacedAt"]),
                float(row.get("usedSince", 0.0)),
            )
            for row in written["passwords"]
        )
        users = tuple(
            ManagedUser(
                str(row["name"]),
                tuple(row["digests"]),
                None if row["rules"] is None else tuple(row["rules"]),
                bool(row["wasThere"]),
                float(row.get("unlistedSince", 0.0)),
            )
            for row in written.get("users", ())
        )
        accounts = InternalUserStage(written.get("accounts", InternalUserStage.SHARED))
        record = PasswordRecord(
            passwords,
            str(written["mounted"]),
            bool(written["generated"]),
            users,
            accounts,
            written.get("nopass") is True,
        )
    except ValueError, KeyError, TypeError:
        return None
    return record if [one.state for one in passwords].count(PasswordState.WORKING) == 1 else None


def _password_file(password: str) -> str:
    """Return the content of the file that Pods mount.

    Applications get a Secret's byte order mark as part of the password, but servers skip one in a file.
    """
    return f"\ufeff{password}" if password.startswith("\ufeff") else password


def render_record_secret(
    cluster: str, namespace: str, owner: Mapping[str, Any] | None, record: PasswordRecord, keyring: Keyring
) -> dict[str, Any]:
    """Render the record's Secret. Without an owner, the Secret outlives the cluster, like the volumes."""
    rows = [
        {
            "password": keyring.password(one.digest),
            "use": one.state.value,
            "replacedAt": one.replaced_at_s,
            "usedSince": one.used_since_s,
        }
        for one in record.passwords
    ]
    written: dict[str, Any] = {
        "passwords": rows,
        "mounted": record.mounted,
        "generated": record.is_generated,
    }
    if record.accounts:
        written["accounts"] = int(record.accounts)
    if record.is_nopass:
        written["nopass"] = True
    if record.users:
        written["users"] = [
            {
                "name": one.name,
                "digests": one.digests,
                "rules": one.rules,
                "wasThere": one.is_preexisting,
                "unlistedSince": one.unlisted_since_s,
            }
            for one in record.users
        ]
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "Opaque",
        "metadata": {
            "name": names.password_record_name(cluster),
            "namespace": namespace,
            # The instance label is left out. Argo CD tracks applications by that label, and would delete a
            # Secret that has no owner.
            "labels": {
                names.LABEL_APP: "redoubt",
                names.LABEL_MANAGED_BY: names.FIELD_MANAGER,
                names.LABEL_CLUSTER: cluster,
            },
            "ownerReferences": None if owner is None else [dict(owner)],
        },
        "data": {
            names.SECRET_KEY: secret_value(_password_file(keyring.password(record.working))),
            RECORD_KEY: secret_value(json.dumps(written)),
        },
    }
