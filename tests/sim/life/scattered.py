"""Keys that are alone in their slots, for the runs that change the number of shards.

A journal keeps its slot occupied, and its writers trigger saves. Both hide the faults of a slot migration.
Scattered keys change only in the step `keys`, which also waits until the change is replicated and saved.
From then on, only the loss of a shard's storage may undo the change.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.cluster.slots import key_slot
from redoubt.resp.replies import ErrorReply, Reply
from testbed.simulator.world import NotInTime
from tests.sim.life.clients import Clients
from tests.sim.life.disturbances import Disturbance, Disturbances, Effect
from tests.sim.life.model import Command
from tests.sim.life.script import Violation

PREFIX: Final = b"scattered:"
KEYS: Final = [PREFIX + b"%d" % number for number in range(24)]
REPLY_MS_MAX: Final = 1_000
TTL_S: Final = 86_400  # No run lasts that long.
# An AOF is fsynced every second.
DURABLE_MS: Final = 1_500


class Scattered:
    """The model of the scattered keys."""

    def __init__(self, clients: Clients, disturbances: Disturbances) -> None:
        self.clients, self.disturbances = clients, disturbances
        self.cluster, self.world = clients.cluster, clients.world
        # The values that each key may have. None stands for a missing key.
        self.values: dict[bytes, set[bytes | None]] = {key: {None} for key in KEYS}
        self.has_lost = False
        # Returns the member of the standby site that accepts writes to a slot after a switchover.
        self.remote_writer_of: Callable[[int], str] = lambda slot: ""
        # A change of the spec has left the keys without a file, and a fault has then struck.
        self._is_unsaved = self._was_exposed = False

    def sample(self) -> None:
        layout = self.cluster.layout
        if layout.may_change:
            self._is_unsaved = not layout.can_hibernate or (self._is_unsaved and layout.persistence != "aof")
            self._was_exposed |= self._is_unsaved and any(map(_stops_members, self.disturbances.unsettled()))

    def change(self, keys: list[bytes], value: bytes | None) -> None:
        """Set or delete keys. The old values stay possible unless a healthy cluster has saved the new."""
        if keys and all(self.remote_writer_of(key_slot(key)) for key in keys):
            self._change_remotely(keys, value)
            return
        is_certain = self._is_calm()
        for key in keys:
            self.values.setdefault(key, {None}).add(value)
        for master in filter(None, map(self.cluster.master_of, range(len(self.cluster.members)))):
            own = [key for key in keys if self._master_of(key) == master]
            is_certain &= not own or self._succeeds(master, [self._write(key, value) for key in own])
        is_certain &= all(map(self._master_of, keys))
        self.world.run(DURABLE_MS)
        for address in (
            self.cluster.addresses() if any(one.persistence == "rdb" for one in self.cluster.layouts) else ()
        ):
            is_certain &= self._succeeds(address, [[b"SAVE"]])
        if is_certain and self._is_calm():
            self.values |= {key: {value} for key in keys}
            self._is_unsaved = not self.cluster.layout.can_hibernate

    def _change_remotely(self, keys: list[bytes], value: bytes | None) -> None:
        """Write at the other site, which has no faults. A failback must bring each acknowledged write."""
        for key in keys:
            is_done = self._succeeds(self.remote_writer_of(key_slot(key)), [self._write(key, value)])
            self.values[key] = {value} if is_done else {value, *self.values[key]}

    def check(self) -> None:
        """Compare the keys with the model. A later check expects exactly the same values."""
        for key, possible in self.values.items():
            (value,) = self.clients.ask(self._master_of(key), [[b"GET", key]])
            assert isinstance(value, bytes | None), value
            self.has_lost |= value not in possible or len(possible) > 1
            if value not in possible:
                what = f"the {'saved' if value is None else 'deleted or replaced'} key {key.decode()}"
                what += " is lost" if value is None else " has returned"
                if not self.was_at_risk():
                    raise Violation("moved data", f"{what}, although no fault allows that")
                if not self.cluster.holds("DataLost"):
                    raise Violation("unreported loss", f"DataLost is false, but {what}")
            self.values[key] = {value}

    def was_at_risk(self) -> bool:
        """Return whether a fault may have destroyed all storage of a shard."""
        if self.cluster.layout.may_change:
            return self._was_exposed or self.cluster.may_lose_volumes()
        is_ephemeral = self.cluster.layout.volumes == "none" or self.cluster.may_lose_volumes()
        return is_ephemeral and any(map(_stops_members, self.disturbances.history))

    def _is_calm(self) -> bool:
        gentle = (Effect.CONTROL, Effect.PLANNED)
        return self.cluster.is_healthy() and all(one.effect in gentle for one in self.disturbances.active())

    def _master_of(self, key: bytes) -> str:
        shard = self.cluster.shard_of(key_slot(key))
        return "" if shard is None else self.cluster.master_of(shard)

    def _succeeds(self, address: str, commands: list[Command]) -> bool:
        connection, outcomes = self.clients.connect(address), list[list[Reply] | None]()
        if connection is None:
            return False
        connection.send(commands, outcomes.append)
        try:
            self.world.run_until(lambda: bool(outcomes), REPLY_MS_MAX)
        except NotInTime:
            return False
        finally:
            connection.close()
        return outcomes[0] is not None and not any(isinstance(one, ErrorReply) for one in outcomes[0])

    def _write(self, key: bytes, value: bytes | None) -> Command:
        """A TTL lets a volatile policy evict the key, which must never happen while the data fits."""
        ttl = [b"EX", b"%d" % TTL_S] if self.cluster.layout.policy else []
        return [b"DEL", key] if value is None else [b"SET", key, value, *ttl]


def _stops_members(disturbance: Disturbance) -> bool:
    return disturbance.effect in (Effect.PROCESS, Effect.MACHINE) or disturbance.step.name == "delete-pod"
