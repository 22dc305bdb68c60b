"""An in-memory S3 server on loopback that injects a fault at a chosen request.

It implements what the tools use: PUT with If-None-Match, GET with Range, HEAD, DELETE and ListObjectsV2.
It checks no signatures. `tests/backup` runs the tools against a real S3 server.
"""

from __future__ import annotations

import hashlib
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

BUCKET = "bucket"
REQUEST_FAULTS = (
    "error",
    "refusal",
    "outage",
    "delay",
    "kill before",
    "kill after",
    "lost reply",
    "cut reply",
)
# The tools run with this --patience. An outage and the longest delay exceed it.
PATIENCE_S = 3
OUTAGE_S = PATIENCE_S + 1.5

Response = tuple[int, dict[str, str], bytes]


@dataclass
class Fault:
    """One of REQUEST_FAULTS, for the request with this index."""

    kind: str
    index: int
    delay_s: float = 0.0
    kill: Callable[[], None] = lambda: None
    request: str = ""
    """The request that was hit, once there is one."""


class FaultyS3(ThreadingHTTPServer):
    """The objects by key. Faults and counts apply to one client, which has this server's port to itself."""

    def __init__(self, objects: dict[str, bytes]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.objects = objects
        self.lock = threading.Lock()
        self.requests = 0
        self.fault: Fault | None = None
        self.down_until_s = 0.0

    def arm(self, fault: Fault | None) -> None:
        """Begin to count requests from 0."""
        with self.lock:
            self.requests, self.fault, self.down_until_s = 0, fault, 0.0

    def next_fault(self, request: str) -> Fault | None:
        with self.lock:
            fault, self.requests = self.fault, self.requests + 1
            if fault is not None and fault.index == self.requests - 1:
                fault.request = request
                self.down_until_s = time.monotonic() + OUTAGE_S * (fault.kind == "outage")
                return fault
            return fault if time.monotonic() < self.down_until_s else None


@contextmanager
def faulty_s3(objects: dict[str, bytes]) -> Iterator[FaultyS3]:
    with FaultyS3(objects) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


class Handler(BaseHTTPRequestHandler):
    """One request on its own connection."""

    server: FaultyS3

    def log_message(self, format: str, *args: object) -> None:
        """Print no access log."""

    def serve(self) -> None:
        size = int(self.headers.get("Content-Length", 0))
        with suppress(ConnectionError):  # The client timed out or was killed.
            if len(body := self.rfile.read(size)) == size:
                self._serve(body, self.server.next_fault(f"{self.command} {self.path}") or Fault("", 0))

    do_GET = do_HEAD = do_PUT = do_DELETE = serve

    def _serve(self, body: bytes, fault: Fault) -> None:
        if fault.kind == "kill before":
            fault.kill()
            return
        if fault.kind == "delay":
            time.sleep(fault.delay_s)
        if fault.kind in ("error", "outage"):
            status, headers, data = _error(500, "InternalError")
        elif fault.kind == "refusal":
            status, headers, data = _error(403, "AccessDenied")
        else:
            with self.server.lock:
                status, headers, data = self._execute(body)
        if fault.kind == "kill after":
            fault.kill()
        if fault.kind in ("kill after", "lost reply") or (fault.kind == "cut reply" and not data):
            return
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(data)), "Connection": "close"}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data[: len(data) // 2] if fault.kind == "cut reply" else data)

    def _execute(self, body: bytes) -> Response:
        url, objects = urlsplit(self.path), self.server.objects
        key = unquote(url.path).removeprefix(f"/{BUCKET}").removeprefix("/")
        if not key:
            return 200, {}, _listing(dict(objects), dict(parse_qsl(url.query)))
        if self.command == "DELETE":
            objects.pop(key, None)
            return 204, {}, b""
        if self.command == "PUT":
            if key in objects and self.headers.get("If-None-Match") == "*":
                return _error(412, "PreconditionFailed")
            objects[key] = body
            return 200, {"ETag": _etag(body)}, b""
        if key not in objects:
            return _error(404, "NoSuchKey")
        data = objects[key]
        headers = {"ETag": _etag(data), "Last-Modified": formatdate(usegmt=True)}
        if "Range" not in self.headers:
            return 200, headers, data
        first, _, last = self.headers["Range"].removeprefix("bytes=").partition("-")
        begin, end = int(first), min(int(last or len(data)) + 1, len(data))
        return 206, headers | {"Content-Range": f"bytes {begin}-{end - 1}/{len(data)}"}, data[begin:end]


def _etag(data: bytes) -> str:
    return f'"{hashlib.sha256(data).hexdigest()[:32]}"'


def _error(status: int, code: str) -> Response:
    return status, {}, f"<Error><Code>{code}</Code><Message>Injected</Message></Error>".encode()


def _listing(objects: dict[str, bytes], query: dict[str, str]) -> bytes:
    prefix, now = query.get("prefix", ""), time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    files, folders = [], {}
    for key in sorted(
        key for key in objects if key.startswith(prefix) and key > query.get("start-after", "")
    ):
        folder, slash, _ = key.removeprefix(prefix).partition("/")
        if slash and "delimiter" in query:
            folders[folder] = f"<CommonPrefixes><Prefix>{escape(prefix + folder)}/</Prefix></CommonPrefixes>"
        else:
            facts = f"<Size>{len(objects[key])}</Size><LastModified>{now}</LastModified>"
            files.append(f"<Contents><Key>{escape(key)}</Key>{facts}</Contents>")
    return f"<ListBucketResult>{''.join([*files, *folders.values()])}</ListBucketResult>".encode()
