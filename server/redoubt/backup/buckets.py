"""Buckets of S3, Google Cloud Storage and Azure, opened with the credentials that were given and no others.

The library (obstore) would otherwise look for credentials in the environment and at the metadata address of
the machine, which is nobody's intention in a pod that copies data. So this module refuses to begin without
them, and hides what the environment says of these clouds while it connects.

`stores.py` calls it. Source: the documentation of obstore.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, urlsplit

from obstore.store import AzureStore, GCSStore, S3Store

from redoubt.backup.errors import Reason, TransferError

if TYPE_CHECKING:
    from obstore.store import AzureConfig, ClientConfig, GCSConfig, RetryConfig, S3Config

PATIENCE_S: Final = 60.0
FORMS: Final = "s3://BUCKET, gs://BUCKET or az://CONTAINER, each with /PREFIX if you like"
ROLE: Final = ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE")
"""A role instead of keys: a token says who we are, and is exchanged for keys that are soon over."""
# The variables with the credentials of each kind: one of these groups is needed.
NEEDED: Final[dict[str, tuple[tuple[str, ...], ...]]] = {
    "s3": (("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), ROLE),
    "gs": (("GOOGLE_SERVICE_ACCOUNT_KEY",),),
    "az": (
        ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_SAS_TOKEN"),
    ),
}
CREDENTIALS: Final = (
    *dict.fromkeys(name for groups in NEEDED.values() for group in groups for name in group),
    "AWS_SESSION_TOKEN",
    "AWS_STS_ENDPOINT",
)
AMBIENT: Final = ("AWS_", "GOOGLE_", "AZURE_")

Bucket = S3Store | GCSStore | AzureStore


@dataclass(frozen=True, slots=True)
class StoreOptions:
    """How to reach a store. The fields after the first are for buckets only."""

    url: str
    """A directory, or one of FORMS."""
    endpoint: str = ""
    region: str = ""
    virtual_hosted: bool = False
    """Whether the bucket stands in the host's name instead of the path; S3 only."""
    ca_file: str = ""
    credentials: Mapping[str, str] = field(default_factory=dict, repr=False)
    """By the names of the variables that have them; see NEEDED."""
    patience_s: float = PATIENCE_S
    """How long one request may take, with all its repetitions; it carries at most 16 MB."""


def is_bucket(url: str) -> bool:
    """Say whether a store is a bucket, and no directory."""
    return url.partition("://")[0] in NEEDED and "://" in url


def open_bucket(options: StoreOptions, sends_checksums: bool = False) -> Bucket:
    """Connect to the bucket of the options; raises TransferError if they cannot be right."""
    place = urlsplit(options.url)
    if not place.netloc:
        raise TransferError(Reason.INVALID_OPTIONS, f"{options.url}: expected {FORMS}")
    _check_credentials(options, place.scheme)
    if options.endpoint and urlsplit(options.endpoint).scheme not in ("http", "https"):
        raise TransferError(
            Reason.INVALID_OPTIONS, f"endpoint {options.endpoint!r}: expected http(s)://HOST[:PORT]"
        )
    client: ClientConfig = {
        "allow_http": options.endpoint.startswith("http://"),
        "timeout": timedelta(seconds=options.patience_s),
        "connect_timeout": timedelta(seconds=min(5.0, options.patience_s)),
    }
    if options.ca_file:
        client["root_certificate"] = _authorities(options.ca_file)
    retry: RetryConfig = {"max_retries": 0}  # `bucket_client.py` retries by time
    with _nothing_ambient():
        if place.scheme == "s3":
            return _s3(sends_checksums, options, place, client, retry)
        return (_google if place.scheme == "gs" else _azure)(options, place, client, retry)


def _check_credentials(options: StoreOptions, kind: str) -> None:
    given = {name for name, value in options.credentials.items() if value}
    if not any(given.issuperset(group) for group in NEEDED[kind]):
        names = ", or ".join(" and ".join(group) for group in NEEDED[kind])
        raise TransferError(Reason.STORE_FORBIDDEN, f"{options.url}: no credentials: {names} must be set")


def _s3(
    sends_checksums: bool, options: StoreOptions, place: SplitResult, client: ClientConfig, retry: RetryConfig
) -> Bucket:
    given = options.credentials
    config: S3Config = {
        "region": options.region or "us-east-1",
        "virtual_hosted_style_request": options.virtual_hosted,
        # A single DELETE for each object is what every such store understands.
        "disable_bulk_delete": True,
    }
    if sends_checksums:
        config["checksum_algorithm"] = "SHA256"
    if options.endpoint:
        config["endpoint"] = options.endpoint
    if given.get("AWS_ACCESS_KEY_ID"):
        config["access_key_id"] = given["AWS_ACCESS_KEY_ID"]
        config["secret_access_key"] = given["AWS_SECRET_ACCESS_KEY"]
        if token := given.get("AWS_SESSION_TOKEN"):
            config["session_token"] = token
    else:
        config["role_arn"], config["web_identity_token_file"] = (given[name] for name in ROLE)
        if endpoint := given.get("AWS_STS_ENDPOINT"):
            # The library's own description names another key, which it does not take.
            config["aws_endpoint_url_sts"] = endpoint  # type: ignore[typeddict-unknown-key]
    return S3Store(
        place.netloc, prefix=_prefix(place), config=config, client_options=client, retry_config=retry
    )


def _google(options: StoreOptions, place: SplitResult, client: ClientConfig, retry: RetryConfig) -> Bucket:
    config: GCSConfig = {"service_account_key": options.credentials["GOOGLE_SERVICE_ACCOUNT_KEY"]}
    if options.endpoint:
        config["base_url"] = options.endpoint
    return GCSStore(
        place.netloc, prefix=_prefix(place), config=config, client_options=client, retry_config=retry
    )


def _azure(options: StoreOptions, place: SplitResult, client: ClientConfig, retry: RetryConfig) -> Bucket:
    config: AzureConfig = {"account_name": options.credentials["AZURE_STORAGE_ACCOUNT_NAME"]}
    if key := options.credentials.get("AZURE_STORAGE_ACCOUNT_KEY"):
        config["account_key"] = key
    else:
        config["sas_key"] = options.credentials["AZURE_STORAGE_SAS_TOKEN"].removeprefix("?")
    if options.endpoint:
        config["endpoint"] = options.endpoint
    return AzureStore(
        place.netloc, prefix=_prefix(place), config=config, client_options=client, retry_config=retry
    )


def _prefix(place: SplitResult) -> str | None:
    return place.path.strip("/") or None


def _authorities(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise TransferError(Reason.INVALID_OPTIONS, f"CA file {path}: {error.strerror}") from None


@contextmanager
def _nothing_ambient() -> Iterator[None]:
    """Hide the environment's variables: another endpoint or role in them is not what was asked for."""
    hidden = {name: value for name, value in os.environ.items() if name.startswith(AMBIENT)}
    for name in hidden:
        del os.environ[name]
    try:
        yield
    finally:
        os.environ.update(hidden)
