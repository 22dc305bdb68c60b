"""The actions on the Secrets of a cluster's CA and certificate.

The rules for all actions, in `actions.py`, apply to these too.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SignAuthority:
    """Create or replace a cluster's operator-managed CA. An empty `resource_version` means create."""

    resource_version: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class RestoreCertificate:
    """Recreate the deleted certificate Secret that members mount, with its previous content."""

    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class RestoreCa:
    """Create the CA's Secret from the retained copy with this resourceVersion."""

    copy_version: str
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class RetainCa:
    """Write the retained copy of the CA. Both Secrets are guarded. An empty `copy_version` means create."""

    ca_version: str
    copy_version: str
    outlives_cluster: bool
    because: str
    shard: int | None = None


@dataclass(frozen=True, slots=True)
class StoreCertificate:
    """Write the certificate Secret that members mount, from a certificate Secret or from the CA.

    Both Secrets are guarded by resourceVersion. An empty `mounted_version` means create.
    """

    source: str
    source_version: str
    mounted_version: str
    because: str
    is_signed: bool = False  # The source is the operator's CA, which signs a new certificate.
    is_replaced: bool = True  # If false, only the trusted CAs change.
    keeps_trusted_cas: bool = False  # Keep trusting the previous CAs in addition to the source's.
    services: tuple[str, ...] = ()  # Additional Services that a signed certificate must cover.
    ips: tuple[str, ...] = ()
    shard: int | None = None
