"""Open a bucket of S3, Google Cloud Storage or Azure with the given credentials and no others.

The library (obstore) would otherwise look for credentials in the environment and at the machine's metadata
service. This module therefore requires explicit credentials, and hides the clouds' environment variables
while creating a client. It also validates the options, because the library panics on a malformed URL.

Source: the obstore documentation.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, urlsplit

from obstore.exceptions import BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from redoubt.backup.stores.credentials import (
    AZURE_IDENTITY,
    CREDENTIALS,
    METADATA_HOST,
    NEEDED,
    POD_IDENTITY,
    ROLE,
    usable_credentials,
)
from redoubt.backup.stores.workload_identity import TokenSource
from redoubt.toolkit.transfer import error_hints
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.secret_files import read_secret

if TYPE_CHECKING:
    from obstore.store import AzureConfig, ClientConfig, GCSConfig, RetryConfig, S3Config

__all__ = [
    "CREDENTIALS",
    "FORMS",
    "TIMEOUT_S",
    "Bucket",
    "StoreOptions",
    "is_bucket",
    "open_buckets",
    "virtual_host",
]

TIMEOUT_S: Final = 60.0
FORMS: Final = "s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX] or az://CONTAINER[/PREFIX]"
TIMEOUT_S_MAX: Final = 365 * 86_400.0
BUCKET_OR_REGION: Final = re.compile(r"[A-Za-z0-9._:-]+")
ENDPOINT: Final = re.compile(
    r"https?://(\[[0-9a-f:.]+\]|[\w-]+(\.[\w-]+)*\.?)(:(?P<port>[0-9]{1,5}))?(/[\w.~%/-]*)?",
    re.ASCII | re.IGNORECASE,
)
CERTIFICATE: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----", re.ASCII
)
CLOUD_VARIABLE_PREFIXES: Final = ("AWS_", "GOOGLE_", "AZURE_")

Bucket = S3Store | GCSStore | AzureStore


@dataclass(frozen=True, slots=True)
class StoreOptions:
    """How to reach a store. The fields after the first are for buckets only."""

    url: str
    """A directory, or one of FORMS."""
    endpoint: str = ""
    region: str = ""
    virtual_hosted: bool = False
    """Whether the bucket is part of the host name instead of the path. S3 only."""
    ca_file: str = ""
    credentials: Mapping[str, str] = field(default_factory=dict, repr=False)
    """By variable name. See `credentials.py`."""
    timeout_s: float = TIMEOUT_S
    """How long a failing request is retried, and also the timeout of each attempt."""
    uses_workload_identity: bool = False
    """Whether to get short-lived credentials from the token endpoint that `credentials` names."""


def is_bucket(url: str) -> bool:
    """Return whether a store is a bucket rather than a directory."""
    return url.partition("://")[0] in NEEDED and "://" in url


def open_buckets(options: StoreOptions) -> list[Bucket]:
    """Return clients for the bucket, the preferred one first. Raises TransferError for invalid options.

    S3 has two: one whose uploads carry a checksum header, and one for stores that refuse this header.
    """
    try:
        location = urlsplit(options.url)
    except ValueError:
        raise TransferError(Reason.INVALID_OPTIONS, f"{options.url}: expected {FORMS}") from None
    credentials = usable_credentials(
        options.url,
        location.scheme,
        options.credentials,
        uses_workload_identity=options.uses_workload_identity,
    )
    options = replace(
        options, endpoint=options.endpoint.strip(), region=options.region.strip(), credentials=credentials
    )
    _check_options(options, location)
    client: ClientConfig = {
        "allow_http": options.endpoint.startswith("http://"),
        "timeout": timedelta(seconds=options.timeout_s),
        "connect_timeout": timedelta(seconds=min(5.0, options.timeout_s)),
    }
    if options.ca_file:
        client["root_certificate"] = _certificates(options.ca_file)
    retry: RetryConfig = {"max_retries": 0}  # `bucket_client.py` retries by time
    try:
        with _without_cloud_environment():
            if location.scheme == "s3":
                return [_s3(options, location, client, retry, checksums) for checksums in (True, False)]
            return [(_google if location.scheme == "gs" else _azure)(options, location, client, retry)]
    except (BaseError, ValueError) as error:
        detail = str(error).partition("\n")[0]
        raise TransferError(
            Reason.INVALID_OPTIONS, f"{options.url}: the URL, credentials or CA file are malformed ({detail})"
        ) from None


def _check_options(options: StoreOptions, location: SplitResult) -> None:
    if not BUCKET_OR_REGION.fullmatch(location.netloc):
        raise TransferError(Reason.INVALID_OPTIONS, f"{options.url}: expected {FORMS}")
    metadata_host = options.credentials.get(METADATA_HOST)
    for kind, url in (
        ("endpoint", options.endpoint),
        (METADATA_HOST, metadata_host and f"http://{metadata_host}"),
        *(
            (name, options.credentials.get(name))
            for name in ("AWS_STS_ENDPOINT", POD_IDENTITY[0], AZURE_IDENTITY[0])
        ),
    ):
        if url and not ((found := ENDPOINT.fullmatch(url)) and int(found["port"] or 0) < 1 << 16):
            raise TransferError(Reason.INVALID_OPTIONS, f"{kind} {url!r}: expected http(s)://HOST[:PORT]")
    for kind, name in (
        ("region", options.region),
        ("AZURE_STORAGE_ACCOUNT_NAME", options.credentials.get("AZURE_STORAGE_ACCOUNT_NAME")),
    ):
        if name and not BUCKET_OR_REGION.fullmatch(name):
            raise TransferError(Reason.INVALID_OPTIONS, f"{kind}: expected only letters, digits and dashes")
    if not 0 < options.timeout_s <= TIMEOUT_S_MAX:
        raise TransferError(
            Reason.INVALID_OPTIONS,
            f"--store-timeout {options.timeout_s:g}: expected more than 0 seconds and at most a year",
        )


def virtual_host(endpoint: str, bucket: str) -> str:
    """Return the endpoint with the bucket in front of its host name, unless the bucket is already there."""
    url = urlsplit(endpoint)
    host = url.hostname or ""
    if f"{host}.".startswith(f"{bucket.lower()}."):
        return endpoint
    try:
        ip_address(host)
    except ValueError:
        return url._replace(netloc=f"{bucket}.{url.netloc}").geturl()
    raise TransferError(
        Reason.INVALID_OPTIONS,
        f"endpoint {endpoint}: virtual-hosted URLs do not work with an IP address. "
        f"{error_hints.OMIT_VIRTUAL_HOSTED}",
    )


def _s3(
    options: StoreOptions,
    location: SplitResult,
    client: ClientConfig,
    retry: RetryConfig,
    sends_checksums: bool,
) -> Bucket:
    given = options.credentials
    config: S3Config = {
        "region": options.region or "us-east-1",
        "virtual_hosted_style_request": options.virtual_hosted,
        # Every S3-compatible store supports single-object DELETE.
        "disable_bulk_delete": True,
    }
    if sends_checksums:
        config["checksum_algorithm"] = "SHA256"
    if options.endpoint:
        # The library expects the bucket to be part of a virtual-hosted endpoint already.
        is_virtual = options.virtual_hosted
        config["endpoint"] = (
            virtual_host(options.endpoint, location.netloc) if is_virtual else options.endpoint
        )
    if given.get("AWS_ACCESS_KEY_ID"):
        config["access_key_id"] = given["AWS_ACCESS_KEY_ID"]
        config["secret_access_key"] = given["AWS_SECRET_ACCESS_KEY"]
        if token := given.get("AWS_SESSION_TOKEN"):
            config["session_token"] = token
    elif ROLE[0] in given:
        config["role_arn"], config["web_identity_token_file"] = (given[name] for name in ROLE)
        if endpoint := given.get("AWS_STS_ENDPOINT"):
            # The library's documentation names a different key, which the library rejects.
            config["aws_endpoint_url_sts"] = endpoint  # type: ignore[typeddict-unknown-key]
    return S3Store(
        location.netloc,
        prefix=_prefix(location),
        config=config,
        client_options=client,
        retry_config=retry,
        credential_provider=TokenSource(given, options.timeout_s).eks if POD_IDENTITY[0] in given else None,
    )


def _google(options: StoreOptions, location: SplitResult, client: ClientConfig, retry: RetryConfig) -> Bucket:
    config: GCSConfig = {}
    provider = None
    if options.uses_workload_identity:
        provider = TokenSource(options.credentials, options.timeout_s).gke
    else:
        config["service_account_key"] = options.credentials["GOOGLE_SERVICE_ACCOUNT_KEY"]
    if options.endpoint:
        config["base_url"] = options.endpoint
    return GCSStore(
        location.netloc,
        prefix=_prefix(location),
        config=config,
        client_options=client,
        retry_config=retry,
        credential_provider=provider,
    )


def _azure(options: StoreOptions, location: SplitResult, client: ClientConfig, retry: RetryConfig) -> Bucket:
    config: AzureConfig = {"account_name": options.credentials["AZURE_STORAGE_ACCOUNT_NAME"]}
    provider = None
    if options.uses_workload_identity:
        provider = TokenSource(options.credentials, options.timeout_s).azure
    elif key := options.credentials.get("AZURE_STORAGE_ACCOUNT_KEY"):
        config["account_key"] = key
    else:
        config["sas_key"] = options.credentials["AZURE_STORAGE_SAS_TOKEN"].removeprefix("?")
    if options.endpoint:
        config["endpoint"] = options.endpoint
    return AzureStore(
        location.netloc,
        prefix=_prefix(location),
        config=config,
        client_options=client,
        retry_config=retry,
        credential_provider=provider,
    )


def _prefix(location: SplitResult) -> str | None:
    return location.path.strip("/") or None


def _certificates(path: str) -> bytes:
    """Return the PEM certificates of a CA file, without any surrounding text."""
    found = CERTIFICATE.findall(read_secret(path, "CA file"))
    if not found:
        raise TransferError(Reason.INVALID_OPTIONS, f"CA file {path} contains no PEM certificate")
    return "".join(f"{line.strip()}\n" for one in found for line in one.splitlines() if line.strip()).encode()


@contextmanager
def _without_cloud_environment() -> Iterator[None]:
    """Hide the clouds' environment variables, which could select another endpoint or role."""
    hidden = {name: value for name, value in os.environ.items() if name.startswith(CLOUD_VARIABLE_PREFIXES)}
    for name in hidden:
        del os.environ[name]
    try:
        yield
    finally:
        os.environ.update(hidden)
