"""Store the status of `redoubt-follow start`, and cutover requests, in a key of the target.

The hash `redoubt:follow` has the field `status`, written twice a second, and takes a request in `order`. Any
client with the target's password can use the hash, so no other port is needed.

Comparing all keys can take long. The requesting command renews the field `waiting` meanwhile, so that an
interrupted command does not cause a cutover later.
"""

from __future__ import annotations

import json
import time
from typing import Any, Final

from redoubt.data.key_slot import key_slot
from redoubt.follow.target_shards import FollowTarget, unavailable
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import TransferClient, new_connection
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL

STATUS: Final = b"status"
REQUEST: Final = b"order"
WAITING: Final = b"waiting"
FRESH_S_MAX: Final = 5.0
"""An older status was left by a process that no longer runs."""
REQUEST_S_MAX: Final = 30.0
"""A request that was not renewed for this long is abandoned."""
KEPT_S: Final = 3600
"""How long the last status can be read after the end."""


class ControlKey:
    """The control key of one target."""

    def __init__(self, node: Node) -> None:
        """`node` is the master that holds the key. `control_key_of` finds that master."""
        self._node = node

    def new_connection(self) -> ControlKey:
        """Return a second handle with a separate connection, for another thread."""
        return ControlKey(new_connection(self._node))

    def interrupt(self) -> None:
        """Make another thread's command on this handle fail."""
        assert isinstance(self._node.client, TransferClient)
        self._node.client.interrupt()

    def disconnect(self) -> None:
        """Close the connection."""
        self._node.client.close()

    def write(self, status: dict[str, Any]) -> None:
        """Publish the status. Raises TransferError."""
        text = json.dumps({**status, "at": round(time.time(), 3)})
        self._execute("HSET", CONTROL, STATUS, text)

    def read(self) -> dict[str, Any]:
        """Return the last status, or an empty dict. Raises TransferError."""
        text = self._execute("HGET", CONTROL, STATUS)
        found: dict[str, Any] = json.loads(text) if text else {}
        return found

    def result_of(self, migration_id: str) -> dict[str, Any]:
        """Return the result of this migration's cutover, or an empty dict. Raises TransferError."""
        found = self.read() if migration_id else {}
        return found if (found.get("step"), found.get("migrationId")) == ("Done", migration_id) else {}

    def request(self, request: dict[str, Any]) -> None:
        """Request a cutover. Raises TransferError."""
        self._execute("HSET", CONTROL, REQUEST, json.dumps({**request, "at": self._time_s()}))

    def peek_request(self) -> dict[str, Any] | None:
        """Return the current request, or None, and leave the field in place. Raises TransferError."""
        text = self._execute("HGET", CONTROL, REQUEST)
        found: dict[str, Any] = json.loads(text) if text else {}
        return found if found and self.is_awaited(found) else None

    def take_request(self) -> dict[str, Any] | None:
        """Remove and return the current request, or None. Raises TransferError."""
        found = self.peek_request()
        if found is not None:
            self._execute("HDEL", CONTROL, REQUEST)
        return found

    def renew(self, request_id: str, is_waiting: bool = True) -> None:
        """Confirm or withdraw a request. Raises TransferError."""
        at = self._time_s() if is_waiting else 0
        self._execute("HSET", CONTROL, WAITING, json.dumps({"id": request_id, "at": at}))

    def is_awaited(self, request: dict[str, Any]) -> bool:
        """Return whether the requesting command still waits for the outcome. Raises TransferError."""
        text = self._execute("HGET", CONTROL, WAITING)
        waiting = json.loads(text) if text else {}
        at: float = waiting["at"] if waiting and waiting["id"] == request.get("id") else request["at"]
        return self._time_s() - at <= REQUEST_S_MAX

    def _time_s(self) -> float:
        """Return the target's clock, which both processes share."""
        return float(self._execute("TIME")[0])

    def expire(self) -> None:
        """Let the key expire after the final status. Raises TransferError."""
        self._execute("EXPIRE", CONTROL, KEPT_S)

    def _execute(self, *words: str | bytes | int) -> Any:
        try:
            return self._node.execute_checked(*words)
        except ClusterError as error:
            raise unavailable(error) from None


def control_key_of(target: FollowTarget) -> ControlKey:
    """Return a target's control key, on a separate connection."""
    return ControlKey(new_connection(target.owner(key_slot(CONTROL)).node))


def fresh_status(control_key: ControlKey) -> dict[str, Any]:
    """Return the status of a running process. Raises TransferError if there is none."""
    found = control_key.read()
    if found.get("step") != "Done" and time.time() - found.get("at", 0) > FRESH_S_MAX:
        raise TransferError(Reason.NOT_RUNNING, "`redoubt-follow start` is not running for this target")
    return found
