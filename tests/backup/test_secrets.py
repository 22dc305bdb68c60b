"""Passwords, keys, CA files and bucket credentials as editors save them, and malformed ones."""

from __future__ import annotations

import argparse
import codecs
import json
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from redoubt.backup.format.packing import new_key, read_identity, read_recipient
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.login_options import add_login, login_of
from testbed.preloaded import server_process
from testbed.process_cluster import HOST
from testbed.s3 import CREDENTIALS
from tests.backup.fake_bucket import FakeBucket, fake_bucket
from tests.redoubt.authority import Authority

SAVED: dict[str, Callable[[str], bytes]] = {
    "newline": lambda text: f"{text}\n".encode(),
    "crlf": lambda text: f"{text}\n".replace("\n", "\r\n").encode(),
    "bom": lambda text: f"{text}\n".encode("utf-8-sig"),
    "utf-16-le": lambda text: codecs.BOM_UTF16_LE + f"{text}\r\n".encode("utf-16-le"),
    "utf-16-be": lambda text: codecs.BOM_UTF16_BE + f"{text}\n".encode("utf-16-be"),
}
GOOGLE_KEY = {"disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}


def login(*words: str | Path, password: str = "") -> ConnectionOptions:
    parser = argparse.ArgumentParser()
    add_login(parser)
    return login_of(parser.parse_args([str(word) for word in words]), {"REDISCLI_AUTH": password})


@pytest.fixture(scope="module")
def private(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[FakeBucket, str]]:
    """A bucket with a private CA, and that CA's certificate."""
    authority = Authority(tmp_path_factory.mktemp("ca"))
    authority.sign("bucket")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(authority.path("bucket.crt"), authority.path("bucket.key"))
    with fake_bucket(context) as bucket:
        yield bucket, Path(authority.path("ca.crt")).read_text()


@pytest.mark.parametrize("form", SAVED)
def test_files_are_read_as_editors_save_them(
    form: str, private: tuple[FakeBucket, str], tmp_path: Path
) -> None:
    (bucket, certificate), key, file = private, new_key(), tmp_path / "file"
    file.write_bytes(SAVED[form](" s\u00e9cret "))
    assert login("--password-file", file).password == " s\u00e9cret "
    file.write_bytes(SAVED[form](key))
    assert key == f"# public key: {read_recipient(str(file))}\n{read_identity(str(file))}\n"
    file.write_bytes(SAVED[form](certificate))
    options = StoreOptions("s3://bucket", bucket.endpoint, ca_file=str(file), credentials=CREDENTIALS)
    assert Store(options).directories() == []


def test_an_untrusted_certificate_is_named(private: tuple[FakeBucket, str]) -> None:
    with pytest.raises(TransferError, match=r"TLS certificate is not trusted.*--store-ca"):
        private[0].store().directories()


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "is empty"),
        (b" \r\n", "is empty"),
        (codecs.BOM_UTF8, "is empty"),
        (b"\xff\xfea", "not valid UTF-16"),
    ],
)
def test_an_empty_or_undecodable_file_is_refused(data: bytes, message: str, tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_bytes(data)
    for option in ("--password-file", "--cacert", "--cert", "--cert-key"):
        with pytest.raises(TransferError, match=message):
            login(option, file)
    for read in (read_identity, read_recipient):
        with pytest.raises(TransferError, match=message):
            read(str(file))
    role = {"AWS_ROLE_ARN": "arn:role", "AWS_WEB_IDENTITY_TOKEN_FILE": str(file)}
    for ca_file, credentials in ((str(file), CREDENTIALS), ("", role)):
        with pytest.raises(TransferError, match=message):
            Store(StoreOptions("s3://bucket", f"http://{HOST}:1", ca_file=ca_file, credentials=credentials))


def test_a_key_file_of_arbitrary_bytes_is_refused(tmp_path: Path) -> None:
    (tmp_path / "key").write_bytes(bytes(range(128, 256)))
    with pytest.raises(TransferError) as caught:
        read_identity(str(tmp_path / "key"))
    assert caught.value.reason is Reason.WRONG_KEY


@pytest.mark.process
def test_a_rotated_password_stays_in_use_while_its_file_is_empty(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("old\n")
    options = login("--password-file", file)
    with server_process("--bind", HOST, "--requirepass", "new") as server:
        for text in ("new\n", ""):
            file.write_text(text)
            client = TransferClient(options, HOST, server.port)
            assert client.exchange([b"ECHO", b"in"]) == b"in"
            client.close()
        client = TransferClient(login(password="\ufeffnew\r\n"), HOST, server.port)
        assert client.exchange([b"ECHO", b"in"]) == b"in"
        client.close()


def test_variables_lose_the_bom_and_line_ending_of_their_files() -> None:
    given = {
        "AWS_ACCESS_KEY_ID": "\ufeffid\n",
        "AWS_SECRET_ACCESS_KEY": "key\r\n",
        "AWS_SESSION_TOKEN": "token\n",
    }
    google = {"GOOGLE_SERVICE_ACCOUNT_KEY": f"\ufeff{json.dumps(GOOGLE_KEY, indent=1)}\r\n"}
    azure = {"AZURE_STORAGE_ACCOUNT_NAME": "me\n", "AZURE_STORAGE_ACCOUNT_KEY": "a2V5\r\n"}
    with fake_bucket() as bucket:
        for url, credentials in (("s3://bucket", given), ("gs://bucket", google), ("az://bucket", azure)):
            assert Store(StoreOptions(url, bucket.endpoint, credentials=credentials)).get("a") is None
    to_s3, _, to_azure = (request.headers for request in bucket.requests)
    assert "Credential=id/" in to_s3["Authorization"] and to_s3["x-amz-security-token"] == "token"
    assert to_azure["Authorization"].startswith("SharedKey me:")


@pytest.mark.parametrize(
    ("url", "credentials", "changes", "message"),
    [
        ("s3", {"AWS_ACCESS_KEY_ID": "hush\nhush"}, {}, "AWS_ACCESS_KEY_ID contains a line break"),
        ("s3", {"AWS_SESSION_TOKEN": "hush\x7f"}, {}, "AWS_SESSION_TOKEN contains a line break"),
        ("s3", {"AWS_SECRET_ACCESS_KEY": "\udcff\udcfehush"}, {}, "was set from a UTF-16 file"),
        ("s3", {"AWS_SECRET_ACCESS_KEY": "\n"}, {}, "no credentials"),
        ("s3", {}, {"region": "eu\n1"}, "region: expected only letters"),
        ("s3", {}, {"endpoint": f"http://{HOST}:port"}, "expected http"),
        ("s3", {}, {"endpoint": f"http://{HOST}:99999"}, "expected http"),
        ("s3", {}, {"endpoint": f"http://{HOST}:1/a b"}, "expected http"),
        ("s3", {}, {"timeout_s": float("nan")}, "--store-timeout nan"),
        ("s3", {}, {"ca_file": __file__}, "contains no PEM certificate"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": "/hush/key.json"}, {}, "contents of a service account's JSON"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": '{"private_key": "hush"}'}, {}, "malformed"),
        ("az", {"AZURE_STORAGE_ACCOUNT_NAME": "me", "AZURE_STORAGE_ACCOUNT_KEY": "hush!"}, {}, "malformed"),
        ("az", {"AZURE_STORAGE_ACCOUNT_NAME": "me", "AZURE_STORAGE_SAS_TOKEN": "hush"}, {}, "malformed"),
        (
            "az",
            {"AZURE_STORAGE_ACCOUNT_NAME": "m e", "AZURE_STORAGE_ACCOUNT_KEY": "hush"},
            {},
            "ACCOUNT_NAME",
        ),
    ],
)
def test_a_malformed_setting_is_named_and_no_secret_is_shown(
    url: str, credentials: dict[str, str], changes: dict[str, Any], message: str
) -> None:
    settings = {"endpoint": f"http://{HOST}:1", "credentials": CREDENTIALS | credentials, **changes}
    with pytest.raises(TransferError, match=message) as caught:
        Store(StoreOptions(f"{url}://bucket", **settings))
    assert "hush" not in str(caught.value)
