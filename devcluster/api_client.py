"""A blocking client for the API server that keeps its connections open.

A request costs a few milliseconds of CPU time, and a kubectl process a hundred.
`DevCluster` uses this client for everything that it polls.
"""

from __future__ import annotations

import http.client
import json
import select
import ssl
from collections import deque
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

TIMEOUT_S: Final = 60


class ApiRefusal(RuntimeError):
    """The API server answered with an error status."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status: Final = status


class ApiClient:
    """The administrator's connections to one API server. Several threads can share a client."""

    def __init__(self, url: str, token: str, ca_file: Path, identity: Path | None = None) -> None:
        """`identity` is a file with a client certificate and its key, for an empty token."""
        self._address = urlsplit(url).netloc
        self._token = token
        self._context = ssl.create_default_context(cafile=str(ca_file))
        if identity is not None:
            self._context.load_cert_chain(identity)
        self._idle: deque[http.client.HTTPSConnection] = deque()

    def request(self, method: str, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        """Send one request. Raise ApiRefusal for an error status and OSError for a connection failure."""
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        connection = self._connection()
        try:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise ConnectionError(f"{method} {path}: {error!r}") from error
        self._idle.append(connection)
        if response.status >= 400:
            raise ApiRefusal(f"{method} {path}: {_message(content)}", response.status)
        parsed: dict[str, Any] = json.loads(content)
        return parsed

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop().close()

    def _connection(self) -> http.client.HTTPSConnection:
        try:
            connection = self._idle.pop()
        except IndexError:
            return http.client.HTTPSConnection(self._address, context=self._context, timeout=TIMEOUT_S)
        if connection.sock is not None:
            poll = select.poll()
            poll.register(connection.sock, select.POLLIN)
            if poll.poll(0):  # The server closed it. The next request reconnects.
                connection.close()
        return connection


def _message(content: bytes) -> str:
    try:
        return str(json.loads(content)["message"])
    except ValueError, KeyError:
        return content.decode(errors="replace")
