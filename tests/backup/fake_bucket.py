"""An in-memory S3 bucket on loopback, whose answers a test can replace."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from testbed.s3 import CREDENTIALS

Answer = tuple[int, bytes]
LOST: Answer = (0, b"")
"""Close the connection without a reply."""


@dataclass(frozen=True, slots=True)
class Request:
    method: str
    path: str
    headers: Message
    body: bytes


def error(status: int, code: str) -> Answer:
    return status, f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode()


@dataclass(slots=True)
class FakeBucket:
    """Stores objects by request path. Its listings are always empty."""

    endpoint: str = ""
    objects: dict[str, bytes] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)
    intercept: Callable[[Request], Answer | None] = lambda request: None

    def store(self) -> Store:
        return Store(StoreOptions("s3://bucket", endpoint=self.endpoint, credentials=CREDENTIALS))

    def serve(self, request: Request) -> Answer:
        path = request.path
        if "list-type" in path:
            return 200, b"<ListBucketResult></ListBucketResult>"
        if request.method == "PUT":
            if path in self.objects and request.headers["If-None-Match"]:
                return error(412, "PreconditionFailed")
            self.objects[path] = request.body
            return 200, b""
        if request.method == "DELETE":
            self.objects.pop(path, None)
            return 204, b""
        return (200, self.objects[path]) if path in self.objects else error(404, "NoSuchKey")


@contextmanager
def fake_bucket(tls: ssl.SSLContext | None = None) -> Iterator[FakeBucket]:
    """Serve a bucket until the block ends."""
    bucket = FakeBucket()

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = Request(self.command, self.path, self.headers, body)
            bucket.requests.append(request)
            status, data = bucket.intercept(request) or bucket.serve(request)
            if status:
                self.send_response(status)
                self.send_header("Content-Length", str(len(data)))
                self.send_header("ETag", '"1"')
                self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_PUT = do_POST = do_DELETE = do_CONNECT = answer

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        bucket.endpoint = f"http://127.0.0.1:{server.server_port}"
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            bucket.endpoint = f"https://localhost:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield bucket
        finally:
            server.shutdown()
