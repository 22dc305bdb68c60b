"""Credentials from files and from workload identity. Every token endpoint is a mock on loopback."""

from __future__ import annotations

import json
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import parse_qsl

import pytest

from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.credentials import ROLE, read_credentials, usable_credentials
from redoubt.backup.stores.errors import TokenError
from redoubt.backup.stores.store import Store
from redoubt.backup.stores.workload_identity import TokenSource
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.process_cluster import outcome
from tests.backup.fake_bucket import LOST, Answer, FakeBucket, fake_bucket
from tests.redoubt.authority import Authority

every_cloud = pytest.mark.parametrize("scheme", ["s3", "gs", "az"])


@dataclass
class Cloud:
    bucket: FakeBucket
    tokens: FakeBucket
    token_file: Path

    @property
    def variables(self) -> dict[str, str]:
        return {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.tokens.endpoint}/v1/credentials",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.token_file),
            "GCE_METADATA_HOST": self.tokens.endpoint.removeprefix("http://"),
            "AZURE_STORAGE_ACCOUNT_NAME": "account",
            "AZURE_AUTHORITY_HOST": f"{self.tokens.endpoint}/",
            "AZURE_TENANT_ID": "tenant",
            "AZURE_CLIENT_ID": "client",
            "AZURE_FEDERATED_TOKEN_FILE": str(self.token_file),
        }

    def store(self, scheme: str, *, opts_in: bool = True) -> Store:
        place = (f"{scheme}://bucket", self.bucket.endpoint)
        return Store(StoreOptions(*place, credentials=self.variables, uses_workload_identity=opts_in))

    def used_tokens(self) -> list[str]:
        sent = (one.headers for one in self.bucket.requests)
        return [one["x-amz-security-token"] or one["Authorization"].removeprefix("Bearer ") for one in sent]


def grant(token: str, lifetime_s: int = 3600) -> Answer:
    expiry = f"{datetime.now(UTC) + timedelta(seconds=lifetime_s):%Y-%m-%dT%H:%M:%SZ}"
    aws = {"AccessKeyId": "id", "SecretAccessKey": "key", "Token": token, "Expiration": expiry}
    return 200, json.dumps({**aws, "access_token": token, "expires_in": lifetime_s}).encode()


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[Cloud]:
    (tmp_path / "token").write_text("jwt-1")
    with fake_bucket() as bucket, fake_bucket() as tokens:
        tokens.intercept = lambda _: grant("first")
        yield Cloud(bucket, tokens, tmp_path / "token")


@every_cloud
def test_one_token_serves_many_requests(cloud: Cloud, scheme: str) -> None:
    store = cloud.store(scheme)
    store.put("a", b"1")
    store.put("b", b"2")
    assert (cloud.used_tokens(), len(cloud.tokens.requests)) == (["first", "first"], 1)


def test_each_cloud_gets_its_own_request_with_the_current_token_file(cloud: Cloud) -> None:
    stores = [cloud.store(scheme) for scheme in ("s3", "gs", "az")]
    cloud.token_file.write_text("jwt-2")
    for store in stores:
        store.get("a")
    eks, gke, azure = cloud.tokens.requests
    assert (eks.path, eks.headers["Authorization"]) == ("/v1/credentials", "jwt-2")
    assert gke.path == "/computeMetadata/v1/instance/service-accounts/default/token"
    assert gke.headers["Metadata-Flavor"] == "Google"
    assert (azure.method, azure.path) == ("POST", "/tenant/oauth2/v2.0/token")
    assert dict(parse_qsl(azure.body.decode())) == {
        "grant_type": "client_credentials",
        "scope": "https://storage.azure.com/.default",
        "client_id": "client",
        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
        "client_assertion": "jwt-2",
    }


@every_cloud
def test_an_expired_token_is_renewed_through_an_outage(cloud: Cloud, scheme: str) -> None:
    answers = iter([grant("first", -1), (503, b"busy"), LOST, grant("second")])
    cloud.tokens.intercept = lambda _: next(answers)
    store = cloud.store(scheme)
    store.get("a")
    store.get("a")
    assert cloud.used_tokens() == ["first", "second"]


@every_cloud
@pytest.mark.parametrize(
    ("answer", "detail"),
    [
        ((400, b'{"error_description": "No federated identity"}'), "HTTP 400: No federated identity"),
        ((404, b"not bound"), "HTTP 404: not bound"),
        ((200, b"[]"), "the token file or the reply is malformed"),
        (grant("two\nlines"), "the token file or the reply is malformed"),
    ],
    ids=["refused", "unbound", "no-token", "bad-token"],
)
def test_a_missing_token_is_an_error_with_its_cause(
    cloud: Cloud, scheme: str, answer: Answer, detail: str
) -> None:
    cloud.tokens.intercept = lambda _: answer
    with pytest.raises(TransferError) as caught:
        cloud.store(scheme).get("a")
    assert f"the token endpoint gave no credentials ({detail})" in str(caught.value)
    assert (caught.value.reason, cloud.bucket.requests) == (Reason.STORE_FORBIDDEN, [])


@every_cloud
def test_without_the_opt_in_no_token_is_requested(cloud: Cloud, scheme: str) -> None:
    with pytest.raises(TransferError, match="no credentials"):
        cloud.store(scheme, opts_in=False)
    assert cloud.tokens.requests == []


@every_cloud
def test_the_opt_in_has_no_default_endpoint(scheme: str) -> None:
    with pytest.raises(TransferError, match=r"must be set\. Check that the ServiceAccount is bound"):
        usable_credentials("store", scheme, {}, uses_workload_identity=True)


def test_the_opt_in_selects_irsa_and_ignores_static_keys(cloud: Cloud) -> None:
    role = dict(zip(ROLE, ("arn:role", str(cloud.token_file)), strict=True))
    variables = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key", **role}
    assert usable_credentials("store", "s3", variables, uses_workload_identity=True) == role


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeBucket]:
    """The proxy of the environment, which refuses every request."""
    with fake_bucket() as proxy:
        proxy.intercept = lambda _: (403, b"")
        for name in ("http_proxy", "https_proxy"):
            monkeypatch.setenv(name, proxy.endpoint)
        yield proxy


@pytest.mark.parametrize(
    ("exempt", "is_direct"),
    [(".svc, 127.0.0.0/8", True), ("127.0.0.1", True), ("10.96.0.0/12", False), ("", False)],
)
def test_an_https_endpoint_is_reached_through_the_proxy_unless_no_proxy_covers_it(
    cloud: Cloud,
    proxy: FakeBucket,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    exempt: str,
    is_direct: bool,
) -> None:
    authority, tls = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.sign("tokens", extensions="subjectAltName=IP:127.0.0.1\nauthorityKeyIdentifier=keyid")
    tls.load_cert_chain(authority.path("tokens.crt"), authority.path("tokens.key"))
    monkeypatch.setenv("SSL_CERT_FILE", authority.path("ca.crt"))
    monkeypatch.setenv("no_proxy", exempt)
    with fake_bucket(tls) as tokens:
        tokens.intercept = lambda _: grant("direct")
        address = tokens.endpoint.replace("https://localhost", "127.0.0.1")
        source = TokenSource(cloud.variables | {"AZURE_AUTHORITY_HOST": f"https://{address}"}, timeout_s=30)
        if is_direct:
            assert (source.azure()["token"], proxy.requests) == ("direct", [])
        else:
            with pytest.raises(TokenError, match="403"):
                source.azure()
            assert [(one.method, one.path) for one in proxy.requests] == [("CONNECT", address)]


def test_a_plain_http_endpoint_is_never_reached_through_the_proxy(
    cloud: Cloud, proxy: FakeBucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", "")
    assert (TokenSource(cloud.variables, timeout_s=30).gke()["token"], proxy.requests) == ("first", [])


def test_files_replace_the_environment(tmp_path: Path) -> None:
    (tmp_path / "AWS_ACCESS_KEY_ID").write_text("id\r\n")
    (tmp_path / "AWS_SESSION_TOKEN").write_text("\n")
    found = read_credentials(str(tmp_path), {"AWS_SECRET_ACCESS_KEY": "other"})
    assert found == {"AWS_ACCESS_KEY_ID": "id", "AWS_SESSION_TOKEN": ""}
    with pytest.raises(TransferError, match="absent is not a directory"):
        read_credentials(str(tmp_path / "absent"), {})


@pytest.mark.process
def test_the_command_line_opts_in(cloud: Cloud) -> None:
    place = ("--store", "s3://bucket", "--endpoint", cloud.bucket.endpoint)
    assert outcome("list", *place, "--workload-identity", store=cloud.variables)["backups"] == []
    assert set(cloud.used_tokens()) == {"first"}
