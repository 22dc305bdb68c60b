"""The store of a backup or an archive: an object store bucket or a volume.

All custom resources share these classes. Each bucket class provides the URL for `redoubt-backup --store` and
the keys of its credentials Secret.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any, Final

from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.parsing import camel

LOGINS: Final = {
    "s3": ("credentials_secret_name", "role", "workload_identity"),
    "gcs": ("credentials_secret_name", "workload_identity"),
    "azure": ("credentials_secret_name", "workload_identity"),
}
"""For each kind of bucket, the attributes of which exactly one must be set."""
ONE_STORE: Final = "expected one of s3, gcs, azure and claimName"


def _prefix() -> Any:
    return field(
        default=None, metadata=about("Key prefix (directory) for all objects.", min_length=1, max_length=500)
    )


def _endpoint(otherwise: str) -> Any:
    text = f"URL of a custom endpoint, as `http(s)://HOST[:PORT]`. If unset, {otherwise} is used."
    return field(default=None, metadata=about(text, min_length=1, max_length=500))


def _ca_secret_name() -> Any:
    return field(
        default=None,
        metadata=about(
            "Secret whose `ca.crt` verifies the endpoint. Defaults to the system CAs.",
            renamed="caSecretName",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )


@dataclass(frozen=True, slots=True)
class Role:
    """An IAM role that a Pod assumes with its ServiceAccount token."""

    arn: str = field(
        default="",
        metadata=about(
            "ARN of the IAM role, such as `arn:aws:iam::123456789012:role/backups`.",
            required=True,
            min_length=1,
            max_length=500,
        ),
    )
    service_account_name: str = field(
        default="",
        metadata=about(
            "Name of the ServiceAccount whose token may assume the role.",
            required=True,
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    token_endpoint: str | None = field(
        default=None,
        metadata=about(
            "URL of the STS endpoint, as `https://HOST[:PORT]`. If unset, AWS STS is used.",
            min_length=1,
            max_length=500,
        ),
    )


@dataclass(frozen=True, slots=True)
class WorkloadIdentity:
    """A ServiceAccount that the cloud platform has bound to a cloud identity."""

    service_account_name: str = field(
        default="",
        metadata=about(
            "Name of the ServiceAccount that is bound to the cloud identity.",
            required=True,
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )


@dataclass(frozen=True, slots=True)
class AzureWorkloadIdentity(WorkloadIdentity):
    """A workload identity, and the account that a credentials Secret would otherwise name."""

    storage_account: str = field(
        default="", metadata=about("Name of the storage account.", required=True, min_length=1, max_length=63)
    )


@dataclass(frozen=True, slots=True)
class S3:
    """An Amazon S3 or S3-compatible bucket."""

    bucket: str = field(
        default="", metadata=about("Name of the bucket.", required=True, min_length=1, max_length=255)
    )
    credentials_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and, optionally, "
            "`AWS_SESSION_TOKEN`. Only backup, archive and restore Pods receive the credentials. Set one of "
            "this field, `role` and `workloadIdentity`.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    role: Role | None = field(
        default=None,
        metadata=about(
            "IAM role to assume with a ServiceAccount token (web identity), instead of static credentials."
        ),
    )
    workload_identity: WorkloadIdentity | None = field(
        default=None, metadata=about("Authenticates with EKS Pod Identity or IRSA instead of a Secret.")
    )
    prefix: str | None = _prefix()
    endpoint: str | None = _endpoint("Amazon S3")
    region: str | None = field(
        default=None,
        metadata=about("Region of the bucket. Defaults to `us-east-1`.", min_length=1, max_length=100),
    )
    virtual_hosted: bool = field(
        default=False,
        metadata=about(
            "Uses virtual-hosted-style URLs with `endpoint`, which put the bucket name in the hostname."
        ),
    )
    authorities_secret_name: str | None = _ca_secret_name()

    @property
    def place(self) -> str:
        return f"s3://{self.bucket}"

    @property
    def credentials(self) -> Mapping[str, bool]:
        """Maps each key of the credentials Secret to whether the key is optional."""
        return {"AWS_ACCESS_KEY_ID": False, "AWS_SECRET_ACCESS_KEY": False, "AWS_SESSION_TOKEN": True}


@dataclass(frozen=True, slots=True)
class Gcs:
    """A Google Cloud Storage bucket."""

    bucket: str = field(
        default="", metadata=about("Name of the bucket.", required=True, min_length=1, max_length=255)
    )
    credentials_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` entry holds a service account key in JSON "
            "format. Only backup, archive and restore Pods receive the credentials.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    workload_identity: WorkloadIdentity | None = field(
        default=None,
        metadata=about("Authenticates with Workload Identity Federation for GKE instead of a Secret."),
    )
    prefix: str | None = _prefix()
    endpoint: str | None = _endpoint("Google Cloud Storage")
    authorities_secret_name: str | None = _ca_secret_name()

    @property
    def place(self) -> str:
        return f"gs://{self.bucket}"

    @property
    def credentials(self) -> Mapping[str, bool]:
        """Maps each key of the credentials Secret to whether the key is optional."""
        return {"GOOGLE_SERVICE_ACCOUNT_KEY": False}


@dataclass(frozen=True, slots=True)
class Azure:
    """An Azure Blob Storage container."""

    container: str = field(
        default="", metadata=about("Name of the container.", required=True, min_length=1, max_length=255)
    )
    credentials_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret with `AZURE_STORAGE_ACCOUNT_NAME`, and either `AZURE_STORAGE_ACCOUNT_KEY` or "
            "`AZURE_STORAGE_SAS_TOKEN`. Only backup, archive and restore Pods receive the credentials.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    workload_identity: AzureWorkloadIdentity | None = field(
        default=None, metadata=about("Authenticates with Microsoft Entra Workload ID instead of a Secret.")
    )
    prefix: str | None = _prefix()
    endpoint: str | None = _endpoint("`<account>.blob.core.windows.net`")
    authorities_secret_name: str | None = _ca_secret_name()

    @property
    def place(self) -> str:
        return f"az://{self.container}"

    @property
    def credentials(self) -> Mapping[str, bool]:
        """Maps each key of the credentials Secret to whether the key is optional."""
        return {
            "AZURE_STORAGE_ACCOUNT_NAME": False,
            "AZURE_STORAGE_ACCOUNT_KEY": True,
            "AZURE_STORAGE_SAS_TOKEN": True,
        }


@dataclass(frozen=True, slots=True)
class Store:
    """The location of backups. Exactly one field is set."""

    s3: S3 | None = field(default=None, metadata=about("Amazon S3 or S3-compatible bucket."))
    gcs: Gcs | None = field(default=None, metadata=about("Google Cloud Storage bucket."))
    azure: Azure | None = field(default=None, metadata=about("Azure Blob Storage container."))
    claim_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a PersistentVolumeClaim to use instead of an object store. Backup, archive and restore "
            "Pods mount the volume.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )

    @property
    def bucket(self) -> S3 | Gcs | Azure | None:
        return self.s3 or self.gcs or self.azure

    def __str__(self) -> str:
        """Return a bucket's URL for `redoubt-backup --store`, or a volume's name for messages."""
        if self.bucket is None:
            return f"volume {self.claim_name}"
        prefix = (self.bucket.prefix or "").strip("/")
        return f"{self.bucket.place}{prefix and '/'}{prefix}"


def check_store(store: Store, where: str, faults: list[str]) -> None:
    """Add a fault unless exactly one kind of store is set, with exactly one kind of credentials."""
    count = sum(getattr(store, one.name) is not None for one in fields(Store))
    if count != 1:
        faults.append(f"{where}: {ONE_STORE}, found {count or 'none'}")
    for kind, logins in LOGINS.items():
        bucket = getattr(store, kind)
        if bucket is not None and sum(getattr(bucket, one) is not None for one in logins) != 1:
            faults.append(f"{where}.{kind}: {_one_login(kind)}")


def store_rules(store: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the CEL rules that correspond to `check_store`."""
    rules = [{"rule": _exactly_one("self", store["properties"]), "message": f"store: {ONE_STORE}"}]
    for kind, logins in LOGINS.items():
        rule = f"!has(self.{kind}) || {_exactly_one(f'self.{kind}', map(camel, logins))}"
        rules.append({"rule": rule, "message": f"store.{kind}: {_one_login(kind)}"})
    return rules


def _one_login(kind: str) -> str:
    *others, last = map(camel, LOGINS[kind])
    return f"expected one of {', '.join(others)} and {last}"


def _exactly_one(owner: str, names: Iterable[str]) -> str:
    given = ", ".join(f"has({owner}.{name})" for name in names)
    return f"[{given}].filter(one, one).size() == 1"
