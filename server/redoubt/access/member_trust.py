"""The keys with which the members of an operator's cluster recognize each other.

A copy of a namespace has the same volumes, Secrets and Pod specs, but other UIDs. A member therefore starts
without a key, and talks to no other node until the operator has sent REDOUBT TRUST for the UID of its Pod. A
file keeps the keys for a restarted container, and is valid only for that Pod UID.

A server without a Pod UID authenticates nothing, like Redis. `member_handshake.py` uses the keys.
"""

from __future__ import annotations

import json
import logging
from typing import Final

from redoubt.interfaces import FileJob, Link, SaveFile

# Bounds a handshake if the password changes again and again while a member is unreachable.
KEYS_MAX: Final = 8
EVERY_ADDRESS: Final = "*"
log = logging.getLogger("redoubt")


class MemberTrust(FileJob):
    """The identity of one member, and the peers that the member accepts."""

    def __init__(self, pod_uid: str = "", path: str = "") -> None:
        self.pod_uid = pod_uid
        self.path = path
        self.cluster_id = ""
        self.keys: dict[str, str] = {}  # by key ID, oldest first
        # The IPs of the members that are too old to authenticate.
        self.exempt_ips: list[str] = []
        # The deadline of each outgoing link whose peer has yet to send its proof.
        self.deadlines_ms: dict[Link, int] = {}
        self.rejected_count = 0

    def is_isolated(self) -> bool:
        """Return whether this member still waits for the operator."""
        return self.is_enforced() and not self.keys

    def is_enforced(self) -> bool:
        """Return whether every peer must authenticate."""
        return self.pod_uid != "" and not self.exempt_ips

    def needs_proof(self, ip: str) -> bool:
        """Return whether the peer with this IP must authenticate."""
        return self.pod_uid != "" and ip not in self.exempt_ips and EVERY_ADDRESS not in self.exempt_ips

    def add_key(self, key_id: str, key: str, keeps_others: bool) -> None:
        """Make a key the newest. The oldest key outlasts the limit, because a missing member may have it."""
        others = [one for one in self.keys.items() if keeps_others and one[0] != key_id]
        if len(others) >= KEYS_MAX:
            del others[1]
        self.keys = dict(others)
        self.keys[key_id] = key

    def status(self) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS."""
        return [
            ("pod-uid", self.pod_uid),
            ("member-keys", ",".join(self.keys)),
            ("exempt-ips", ",".join(self.exempt_ips)),
            ("rejected-peers", self.rejected_count),
        ]

    def load(self, text: str) -> None:
        """Apply the file's content, unless the file is damaged or belongs to another Pod."""
        try:
            stored = json.loads(text)
            if stored["pod"] != self.pod_uid:
                log.warning("Ignoring %s, which is a copy from another Pod", self.path)
                return
            keys = {str(pair[0]): str(pair[1]) for pair in stored["keys"]}
            exempt_ips = [str(ip) for ip in stored["exempt"]]
            self.cluster_id = str(stored["cluster"])
            self.keys = keys
            self.exempt_ips = exempt_ips
        except ValueError, LookupError, TypeError:
            log.warning("Ignoring the damaged file %s", self.path)

    def save_effect(self) -> SaveFile:
        """Return the effect that writes the file."""
        keys = list(self.keys.items())
        stored = {"pod": self.pod_uid, "cluster": self.cluster_id, "keys": keys, "exempt": self.exempt_ips}
        return SaveFile(self, self.path, [json.dumps(stored).encode()])

    def done(self, error: str, now_ms: int) -> None:
        if error:
            log.warning("Cannot write %s: %s. A restart will wait for the operator.", self.path, error)
