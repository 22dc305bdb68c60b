"""Backups in S3: a real server of it, and what one says that is full, forbidden, gone or silent."""

from __future__ import annotations

import fnmatch
import os
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import ClassVar
from urllib.parse import parse_qs

import pytest

from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup, outcome
from testbed.processes import environment, until
from testbed.s3 import CREDENTIALS, create_locked_bucket, object_names, s3_server
from tests.backup.manual import shell_lines
from tests.redoubt.authority import Authority


@pytest.mark.process
def test_backups_in_s3_are_made_listed_verified_restored_and_deleted(tmp_path: Path) -> None:
    with s3_server(tmp_path / "s3", "bucket") as endpoint:
        place = ("--store", "s3://bucket/redoubt", "--endpoint", endpoint)
        with server_process() as server:
            for number in range(5):
                ask(server, "SET", f"key {number}", os.urandom(4_000_000))
            made = outcome("create", *place, "--from", address(server), "--name", "one", store=CREDENTIALS)
            assert made["storedBytes"] > 20_000_000
            [listed] = outcome("list", *place, store=CREDENTIALS)["backups"]
            assert listed == made
            assert outcome("verify", *place, "one", store=CREDENTIALS)["verifiedKeys"] == 5
            ask(server, "FLUSHALL")
            outcome("restore", *place, "one", "--to", address(server), store=CREDENTIALS)
            assert ask(server, "DBSIZE") == 5
        wrong = CREDENTIALS | {"AWS_SECRET_ACCESS_KEY": "another"}
        assert backup("list", *place, store=wrong).stderr.startswith("StoreForbidden: ")
        missing = ("--store", "s3://nowhere", "--endpoint", endpoint)
        assert "the bucket does not exist" in backup("list", *missing, store=CREDENTIALS).stderr
        outcome("delete", *place, "one", store=CREDENTIALS)
        assert object_names(endpoint, "bucket") == []


@pytest.mark.process
def test_a_bucket_with_object_lock_takes_backups_and_archives_and_never_overwrites(tmp_path: Path) -> None:
    with s3_server(tmp_path / "s3") as endpoint, server_process() as server:
        create_locked_bucket(endpoint, "bucket")
        place = ("--store", "s3://bucket", "--endpoint", endpoint)
        ask(server, "SET", "key", "value")
        made = outcome("create", *place, "--from", address(server), "--verify", store=CREDENTIALS)
        assert made["verifiedKeys"] == 1
        store = Store(StoreOptions("s3://bucket", endpoint, credentials=CREDENTIALS))
        store.put("a/b", b"data")
        store.put("a/b", b"data")
        with pytest.raises(TransferError) as caught:
            store.put("a/b", b"other")
        assert (caught.value.reason, store.get("a/b")) == (Reason.BACKUP_EXISTS, b"data")
        command = [sys.executable, "-m", "redoubt.backup", "archive", *place, "--from", address(server)]
        with subprocess.Popen(
            [*command, "--upload-interval", "0.2"], env=environment() | CREDENTIALS
        ) as archiver:
            try:
                until(lambda: sum("checkpoint-" in one.name for one in store.objects()) > 1, "checkpoints")
                ask(server, "SET", "key", "archived")
            finally:
                archiver.terminate()
        ask(server, "FLUSHALL")
        outcome("restore", *place, "--until", "latest", "--to", address(server), store=CREDENTIALS)
        assert (archiver.returncode, ask(server, "GET", "key")) == (0, b"archived")


@pytest.mark.process
def test_the_s3_commands_of_the_manual_run(tmp_path: Path) -> None:
    script = "\n".join(shell_lines("reference/object-stores.md", "S3"))
    for name, value in CREDENTIALS.items():
        script = script.replace(f"{name}=...", f"{name}='{value}'")
    script = script.replace("redoubt-backup", f"{sys.executable} -m redoubt.backup")
    with s3_server(tmp_path / "s3", "bucket") as endpoint, server_process(*AT_ONCE) as server:
        script = script.replace("https://s3.example.com", endpoint).replace("eu-1", "us-east-1")
        script = script.replace("127.0.0.1:6379", address(server))
        subprocess.run(["sh", "-euc", script], env=environment(), check=True, timeout=120)
        assert len(fnmatch.filter(object_names(endpoint, "bucket"), "redoubt/*/manifest.json")) == 1


class TokenService(BaseHTTPRequestHandler):
    """Plays the service that gives keys for a token: those of `CREDENTIALS`, to one role and one token."""

    asked: ClassVar[list[dict[str, list[str]]]] = []

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        asked = parse_qs(self.path.partition("?")[2] + "&" + body)
        self.asked.append(asked)
        is_known = (asked["RoleArn"], asked["WebIdentityToken"]) == (["arn:role"], ["who I am"])
        keys = "".join(
            f"<{name}>{value}</{name}>"
            for name, value in (
                ("AccessKeyId", CREDENTIALS["AWS_ACCESS_KEY_ID"]),
                ("SecretAccessKey", CREDENTIALS["AWS_SECRET_ACCESS_KEY"]),
                ("SessionToken", ""),
                ("Expiration", "2099-01-01T00:00:00Z"),
            )
        )
        answer = (
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
            f"{keys}</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        ).encode()
        self.send_response(200 if is_known else 403)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.mark.process
def test_a_role_is_taken_by_a_token(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("who I am")
    authority = Authority(tmp_path)
    authority.sign("service")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(authority.path("service.crt"), authority.path("service.key"))
    service = ThreadingHTTPServer(("127.0.0.1", 0), TokenService)
    service.socket = context.wrap_socket(service.socket, server_side=True)
    threading.Thread(target=service.serve_forever, daemon=True).start()
    role = {
        "AWS_ROLE_ARN": "arn:role",
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(token),
        "AWS_STS_ENDPOINT": f"https://localhost:{service.server_address[1]}",
    }
    with s3_server(tmp_path / "s3", "bucket") as endpoint:
        place = ("--store", "s3://bucket", "--endpoint", endpoint, "--store-timeout", "3")
        place += ("--store-ca", authority.path("ca.crt"))
        empty = {"backups": [], "unfinished": [], "damaged": {}, "archives": []}
        assert outcome("list", *place, store=role) == empty
        token.write_text("somebody else")
        refused = backup("list", *place, store=role)
    service.shutdown()
    service.server_close()
    assert refused.returncode == 1 and refused.stderr.startswith("StoreForbidden: ")


@contextmanager
def answering(status: int, code: str) -> Iterator[str]:
    """Run an HTTP server that gives one answer to everything; status 0: none."""
    silence = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            if not status:
                silence.wait(30)
                return
            body = f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode()
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = answer

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        silence.set()
        server.shutdown()
        thread.join()
        server.server_close()


def options(endpoint: str) -> StoreOptions:
    return StoreOptions("s3://bucket", endpoint=endpoint, credentials=CREDENTIALS, timeout_s=1.0)


def trouble(endpoint: str) -> TransferError:
    with pytest.raises(TransferError) as caught:
        Store(options(endpoint)).put("one/part", b"data")
    return caught.value


@pytest.mark.parametrize(
    ("status", "code", "reason"),
    [
        (403, "QuotaExceeded", Reason.STORE_FULL),
        (507, "InsufficientStorage", Reason.STORE_FULL),
        (403, "AccessDenied", Reason.STORE_FORBIDDEN),
        (404, "NoSuchBucket", Reason.STORE_UNREACHABLE),
        (500, "InternalError", Reason.STORE_FAILED),
    ],
)
def test_each_store_error_maps_to_its_reason(status: int, code: str, reason: Reason) -> None:
    with answering(status, code) as endpoint:
        assert trouble(endpoint).reason is reason


def test_a_number_in_an_object_name_is_not_mistaken_for_a_status_code() -> None:
    with answering(404, "NoSuchBucket") as endpoint, pytest.raises(TransferError) as caught:
        Store(options(endpoint)).put("quota/403/507", b"data")
    assert caught.value.reason is Reason.STORE_UNREACHABLE


def test_a_closed_or_unresponsive_store_is_unreachable() -> None:
    assert trouble(f"http://127.0.0.1:{free_port()}").reason is Reason.STORE_UNREACHABLE
    with answering(0, "") as endpoint:
        error = trouble(endpoint)
    assert error.reason is Reason.STORE_UNREACHABLE and "the store is unreachable" in str(error)


def test_an_s3_store_without_credentials_is_refused_before_any_request() -> None:
    with pytest.raises(
        TransferError,
        match=r"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_ROLE_ARN and .* must be set",
    ) as caught:
        Store(StoreOptions("s3://bucket", endpoint="http://127.0.0.1:1"))
    assert caught.value.reason is Reason.STORE_FORBIDDEN


def test_aws_endpoint_variables_do_not_override_the_configured_endpoint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with answering(404, "NoSuchBucket") as intended, answering(507, "InsufficientStorage") as ambient:
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", ambient)
        monkeypatch.setenv("AWS_ENDPOINT", ambient)
        assert trouble(intended).reason is Reason.STORE_UNREACHABLE
        assert os.environ["AWS_ENDPOINT"] == ambient
