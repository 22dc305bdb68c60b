"""A subscriber that reconnects through a Service, and knows which messages it should have received.

Pub/Sub keeps no message for a client that is reconnecting. A message is therefore due only if one
subscription lasted from before the PUBLISH until `DELIVERY_S` after its reply.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from contextlib import closing, suppress
from typing import Any, Final, NamedTuple, Self

import redis

CHANNEL: Final = "news"
DELIVERY_S: Final = 1.0  # For the cluster bus or the replication link.
PING_S: Final = 0.2
SOCKET_TIMEOUT_S: Final = 5.0
CATCH_UP_S: Final = 60.0


class Message(NamedTuple):
    """An acknowledged PUBLISH, with the monotonic times of the request and the reply."""

    text: str
    sent_s: float
    answered_s: float


class Subscriber:
    """Listens to `CHANNEL` during a `with` block. `options` are those of redis-py."""

    def __init__(self, host: str, password: str, **options: Any) -> None:
        timeouts: dict[str, Any] = dict.fromkeys(
            ("socket_timeout", "socket_connect_timeout"), SOCKET_TIMEOUT_S
        )
        options["retry"] = None
        self._client = redis.Redis(host, password=password, protocol=2, **timeouts, **options)
        self._received: set[str] = set()
        self._periods: dict[float, float] = {}  # The start of each subscription, and its last answered PING.
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        self._catch_up(0.0)
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure is None:
            self._catch_up(time.monotonic() + DELIVERY_S)
        self._stopped.set()
        self._thread.join()

    def due(self, messages: Iterable[Message]) -> list[Message]:
        """Return the messages that were published during a subscription."""
        periods = self._periods.items()
        return [
            one
            for one in messages
            if any(
                start_s <= one.sent_s and one.answered_s + DELIVERY_S <= end_s for start_s, end_s in periods
            )
        ]

    def lost(self, messages: Iterable[Message]) -> int:
        """Count the due messages that have not arrived."""
        return sum(one.text not in self._received for one in self.due(messages))

    def _catch_up(self, until_s: float) -> None:
        deadline_s = time.monotonic() + CATCH_UP_S
        while max(self._periods.copy().values(), default=0.0) <= until_s:
            if time.monotonic() > deadline_s:
                self._stopped.set()
                raise TimeoutError(f"the subscriber has had no connection for {CATCH_UP_S:.0f} s")
            time.sleep(PING_S)

    def _run(self) -> None:
        while not self._stopped.wait(PING_S):
            with suppress(redis.RedisError), closing(self._client):
                self._listen(self._client.connection_pool.get_connection())

    def _listen(self, connection: Any) -> None:
        """Use a bare connection, because redis-py's PubSub would reconnect unnoticed."""
        try:
            connection.send_command("SUBSCRIBE", CHANNEL)
            connection.read_response()
            start_s = time.monotonic()
            while not self._stopped.wait(PING_S):
                sent_s = time.monotonic()
                connection.send_command("PING")
                while (reply := connection.read_response())[0] == b"message":
                    self._received.add(reply[2].decode())
                self._periods[start_s] = sent_s
        finally:
            self._client.connection_pool.release(connection)
