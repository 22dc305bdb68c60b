"""A real S3 server on loopback: versitygw over a directory, whose directories are the buckets.

`python -m tests.backup.s3` builds it ahead. Its clients get its address and the credentials below, and it
gets an environment without anything of AWS: neither looks for either anywhere else.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path

from bench.ports import free_port
from devcluster.toolchain import build_program
from tests.redoubt.harness import PATIENCE_S

PACKAGE = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "redoubt", "AWS_SECRET_ACCESS_KEY": "only on loopback"}


@contextmanager
def s3_server(directory: Path, host: str = "127.0.0.1", *, has_versions: bool = False) -> Iterator[str]:
    """Serve the directory and yield the endpoint. Object Lock needs `has_versions`."""
    port = free_port()
    clean = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    environment = clean | {
        "ROOT_ACCESS_KEY": CREDENTIALS["AWS_ACCESS_KEY_ID"],
        "ROOT_SECRET_KEY": CREDENTIALS["AWS_SECRET_ACCESS_KEY"],
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    metadata: list[str | Path] = ["--nometa"]
    if has_versions:
        sidecar, versions = directory.with_name("metadata"), directory.with_name("versions")
        sidecar.mkdir()
        versions.mkdir()
        metadata = ["--sidecar", sidecar, "--versioning-dir", versions]
    command = [build_program(PACKAGE), "--port", f"{host}:{port}", "--quiet", "posix", *metadata, directory]
    with (directory.parent / "versitygw.log").open("wb") as log:
        server = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                socket.create_connection((host, port), timeout=1).close()
                break
            except OSError:
                assert server.poll() is None and time.monotonic() < deadline, "versitygw does not start"
                time.sleep(0.05)
        yield f"http://{host}:{port}"
    finally:
        server.terminate()
        server.wait(PATIENCE_S)


def create_locked_bucket(endpoint: str, bucket: str) -> None:
    """Create a bucket with Object Lock that retains every object for a day, in compliance mode."""
    rule = (
        b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
        b"<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
    )
    _signed_put(endpoint, bucket, "", b"", {"x-amz-bucket-object-lock-enabled": "true"})
    digest = base64.b64encode(hashlib.md5(rule).digest()).decode()
    _signed_put(endpoint, bucket, "object-lock=", rule, {"content-md5": digest})


def _signed_put(endpoint: str, bucket: str, query: str, body: bytes, more: dict[str, str]) -> None:
    """Send a request with AWS Signature Version 4."""
    host, stamp = endpoint.removeprefix("http://"), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope, digest = f"{stamp[:8]}/us-east-1/s3/aws4_request", hashlib.sha256(body).hexdigest()
    headers = dict(
        sorted({"host": host, "x-amz-date": stamp, "x-amz-content-sha256": digest, **more}.items())
    )
    names, lines = ";".join(headers), "".join(f"{name}:{value}\n" for name, value in headers.items())
    request = hashlib.sha256(f"PUT\n/{bucket}\n{query}\n{lines}\n{names}\n{digest}".encode()).hexdigest()
    signature = f"AWS4{CREDENTIALS['AWS_SECRET_ACCESS_KEY']}".encode()
    for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{request}"):
        signature = hmac.digest(signature, text.encode(), "sha256")
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={CREDENTIALS['AWS_ACCESS_KEY_ID']}/{scope}, "
        f"SignedHeaders={names}, Signature={signature.hex()}"
    )
    connection = HTTPConnection(host, timeout=PATIENCE_S)
    connection.request("PUT", f"/{bucket}?{query}".rstrip("?"), body, headers)
    answer = connection.getresponse()
    assert answer.status == 200, answer.read()
    connection.close()


if __name__ == "__main__":
    print(build_program(PACKAGE))
