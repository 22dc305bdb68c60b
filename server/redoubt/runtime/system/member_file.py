"""Reads a member's identity at startup.

The operator passes the identity in the environment, because an older image would not start with an unknown
directive. The file is in the Pod's temporary volume, so snapshots of the data volume contain no key.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from redoubt.access.member_trust import MemberTrust

POD_UID: Final = "REDOUBT_POD_UID"
MEMBER_FILE: Final = "REDOUBT_MEMBER_FILE"
log = logging.getLogger("redoubt")


def read_trust(environment: Mapping[str, str]) -> MemberTrust:
    """Return the identity of this Pod, with the keys that an earlier container of the Pod has saved."""
    trust = MemberTrust(environment.get(POD_UID, ""), environment.get(MEMBER_FILE, "member.json"))
    if trust.pod_uid:
        with suppress(OSError), open(trust.path, encoding="ascii", errors="replace") as file:
            trust.load(file.read())
    if trust.is_isolated():
        log.warning("This Pod joins its cluster when the operator has sent the member key")
    return trust
