"""Makes the peer of an outgoing link prove that it is a member, before the link's owner sends anything.

`outbound.connect` puts a `PeerCheck` in front of the owner. The owner sees an open link only after the proof,
so no password and no data reach a Pod that has merely inherited an address. A failed check looks like a dial
that timed out. The failure is no evidence that the expected member is dead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.member_handshake import (
    BUS_GREETING,
    BUS_PORT,
    CLIENT_PORT,
    HANDSHAKE_BYTES_MAX,
    Handshake,
)
from redoubt.interfaces import Link, LinkOwner
from redoubt.resp.replies import encode_command

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

RESERVE_REQUEST: Final = encode_command([b"REDOUBT", b"RESERVE"])
# In node timeouts. A stalled member is suspected before its handshake is abandoned.
PROOF_TIMEOUTS: Final = 2


class PeerCheck(LinkOwner):
    """Owns an outgoing link until the handshake ends."""

    def __init__(self, state: ServerState, owner: LinkOwner, ip: str, is_bus: bool) -> None:
        self._state = state
        self._owner = owner
        self._is_bus = is_bus
        self._handshake = Handshake(state.trust, state.random, BUS_PORT if is_bus else CLIENT_PORT, ip)
        self._input = b""

    def opened(self, link: Link, now_ms: int) -> None:
        state, nonce = self._state, self._handshake.nonce
        state.trust.deadlines_ms[link] = now_ms + PROOF_TIMEOUTS * state.config.cluster_node_timeout
        if self._is_bus:
            state.send(link, BUS_GREETING + nonce + b"\r\n")
        else:
            state.send(link, RESERVE_REQUEST + encode_command([b"REDOUBT", b"CHALLENGE", nonce]))

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        state = self._state
        self._input += data
        lines = self._input.split(b"\r\n", 2)
        answer_at = 0 if self._is_bus else 1
        is_complete = len(lines) > answer_at + 1
        is_too_long = len(self._input) > HANDSHAKE_BYTES_MAX
        if not is_complete and not is_too_long:
            return
        proof = b"" if is_too_long else self._handshake.confirm(lines[answer_at].removeprefix(b"+"))
        if not proof:
            state.trust.rejected_count += 1
            state.close(link)
            return
        if self._is_bus:
            state.send(link, proof + b"\r\n")
        link.is_member = True
        self._release(link)
        self._owner.opened(link, now_ms)

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        self._release(link)
        self._owner.failed(link, is_refused, now_ms)

    def closed(self, link: Link, now_ms: int) -> None:
        self.failed(link, False, now_ms)

    def _release(self, link: Link) -> None:
        self._state.trust.deadlines_ms.pop(link, None)
        link.owner = self._owner


def expire_peer_checks(state: ServerState, now_ms: int) -> None:
    """Close the links whose peer has not answered in time."""
    for link, deadline_ms in list(state.trust.deadlines_ms.items()):
        if now_ms > deadline_ms:
            del state.trust.deadlines_ms[link]
            state.close(link)
