"""Store the status of `redoubt-follow start`, and cutover requests, in a key of the target.

The hash `redoubt:follow` has the field `status`, written twice a second, and takes a request in `order`. Any
client with the target's password can use the hash, so no other port is needed.

Comparing all keys can take long. The requesting command renews the field `waiting` meanwhile, so that an
interrupted command does not cause a cutover later.

These fields outlive a killed process. Older releases neither read nor write them.

- `servers` lists the source's servers that the migration has seen (`source_masters.py`).
- `fence` and `verdict ID` record a cutover that has begun to close the source (`fence_record.py`).
"""

from __future__ import annotations

import json
import time
from typing import Any, Final

from redoubt.data.key_slot import key_slot
from redoubt.follow.target_shards import FollowTarget, unavailable
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import TransferClient, info_fields, new_connection
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL

STATUS: Final = b"status"
REQUEST: Final = b"order"
WAITING: Final = b"waiting"
SERVERS: Final = b"servers"
FENCE: Final = b"fence"
VERDICT: Final = b"verdict "
FRESH_S_MAX: Final = 5.0
"""An older status was left by a process that no longer runs."""
REQUEST_S_MAX: Final = 30.0
"""A request that was not renewed for this long is abandoned."""
REPLICA_MS_MAX: Final = 1_000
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
        return self._field(STATUS)

    def result_of(self, migration_id: str) -> dict[str, Any]:
        """Return the result of this migration's cutover, or an empty dict. Raises TransferError."""
        found = self.read() if migration_id else {}
        return found if (found.get("step"), found.get("migrationId")) == ("Done", migration_id) else {}

    def request(self, request: dict[str, Any]) -> None:
        """Request a cutover. Raises TransferError."""
        self._execute("HSET", CONTROL, REQUEST, json.dumps({**request, "at": self._time_s()}))

    def peek_request(self) -> dict[str, Any] | None:
        """Return the current request, or None, and leave the field in place. Raises TransferError."""
        found = self._field(REQUEST)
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
        waiting = self._field(WAITING)
        at: float = waiting["at"] if waiting and waiting["id"] == request.get("id") else request["at"]
        return self._time_s() - at <= REQUEST_S_MAX

    def source_servers(self, names: list[str]) -> dict[str, list[str]]:
        """Return the stored servers of the source that has one of these names. Raises TransferError."""
        found = self._field(SERVERS)
        return {} if set(names).isdisjoint(found.get("names", ())) else dict(found["shards"])

    def store_source_servers(self, names: list[str], shards: dict[str, list[str]]) -> None:
        """Store the addresses of each source shard's servers. Raises TransferError."""
        self._execute("HSET", CONTROL, SERVERS, json.dumps({"names": names, "shards": shards}))

    def fence(self) -> dict[str, Any]:
        """Return the record of the source's closed servers, or an empty dict. Raises TransferError."""
        return self._field(FENCE)

    def store_fence(self, record: dict[str, Any]) -> None:
        """Replace that record. An empty dict removes the record. Raises TransferError."""
        if record:
            self._execute("HSET", CONTROL, FENCE, json.dumps(record))
        else:
            self._execute("HDEL", CONTROL, FENCE)

    def propose_verdict(self, name: str, verdict: dict[str, Any]) -> dict[str, Any]:
        """Store a cutover's verdict unless there is one. Return the stored verdict. Raises TransferError."""
        self._execute("HSETNX", CONTROL, VERDICT + name.encode(), json.dumps(verdict))
        return self.verdict(name)

    def verdict(self, name: str) -> dict[str, Any]:
        """Return a cutover's verdict, or an empty dict. Raises TransferError."""
        return self._field(VERDICT + name.encode())

    def store_verdict(self, request_id: str, verdict: dict[str, Any]) -> None:
        """Replace a cutover's verdict. Raises TransferError."""
        self._execute("HSET", CONTROL, VERDICT + request_id.encode(), json.dumps(verdict))

    def wait_for_replica(self) -> None:
        """Let the writes of this handle reach a replica. Raises TransferError."""
        wait_for_replicas([self._node])

    def _field(self, name: bytes) -> dict[str, Any]:
        text = self._execute("HGET", CONTROL, name)
        found: dict[str, Any] = json.loads(text) if text else {}
        return found

    def _time_s(self) -> float:
        """Return the target's clock, which both processes share."""
        return float(self._execute("TIME")[0])

    def expire(self) -> None:
        """Remove the fence's record after the final status, and let the key expire. Raises TransferError."""
        self.store_fence({})
        self._execute("EXPIRE", CONTROL, KEPT_S)

    def _execute(self, *words: str | bytes | int) -> Any:
        try:
            return self._node.execute_checked(*words)
        except ClusterError as error:
            raise unavailable(error) from None


def control_key_of(target: FollowTarget) -> ControlKey:
    """Return a target's control key, on a separate connection."""
    return ControlKey(new_connection(target.owner(key_slot(CONTROL)).node))


def wait_for_replicas(masters: list[Node]) -> None:
    """Give the writes on these connections time to reach one replica each. Raises TransferError."""
    try:
        for master in masters:
            if int(info_fields(master, "replication").get("connected_slaves", "0")):
                master.execute_checked("WAIT", 1, REPLICA_MS_MAX)
    except ClusterError as error:
        raise unavailable(error) from None


def fresh_status(control_key: ControlKey) -> dict[str, Any]:
    """Return the status of a running process. Raises TransferError if there is none."""
    found = control_key.read()
    if found.get("step") != "Done" and time.time() - found.get("at", 0) > FRESH_S_MAX:
        raise TransferError(Reason.NOT_RUNNING, "`redoubt-follow start` is not running for this target")
    return found
