"""Progress counters, and the HTTP endpoint that serves them.

With `--progress-port` the process answers every GET with one JSON object. The operator polls this endpoint,
which needs no extra RBAC permissions. The counters are thread-safe.
"""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Progress:
    """The progress of one command."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: dict[str, Any] = {"step": "Starting", "bytes": 0, "keys": 0}

    def enter(self, step: str) -> None:
        """Begin a step, named in one word."""
        with self._lock:
            self._counts["step"] = step

    def restart(self, step: str) -> None:
        """Begin a step and count from zero."""
        with self._lock:
            self._counts = {"step": step, "bytes": 0, "keys": 0}

    def add(self, size: int = 0, keys: int = 0) -> None:
        """Add processed bytes and keys."""
        with self._lock:
            self._counts["bytes"] += size
            self._counts["keys"] += keys

    def counts(self) -> dict[str, Any]:
        """Return the step, and the bytes and keys so far."""
        with self._lock:
            return dict(self._counts)


def serve(get_status: Callable[[], dict[str, Any]], host: str, port: int) -> None:
    """Serve the result of `get_status` until the process ends. An empty host means all addresses.

    Raises OSError.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.dumps(get_status()).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            with suppress(ConnectionError):  # the caller has timed out
                self.end_headers()
                self.wfile.write(body)

        def log_message(self, format: str, *args: Any) -> None:
            """Do not log requests: the operator polls every second."""

    class Server(ThreadingHTTPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

    server = Server((host, port), Handler)
    threading.Thread(target=server.serve_forever, daemon=True, name="progress").start()
