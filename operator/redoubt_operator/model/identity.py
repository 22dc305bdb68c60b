"""The names and the key that belong to one RedoubtCluster resource, and that no copy inherits.

All of them derive from the resource's UID, so there is no Secret that could be copied or lost.
"""

import hashlib
import hmac
from typing import Final

FINGERPRINT_LENGTH: Final = 16
# Together with a dash, as long as the longest name of a schedule.
SCHEDULE_LENGTH_KEPT: Final = 33
SUFFIX_LENGTH: Final = 6


def member_key(uid: str, password: str) -> str:
    """Return the key of the members. The UID also keeps a peer from guessing a weak password offline."""
    return hmac.digest(password.encode(), f"redoubt member key {uid}".encode(), "sha256").hex()


def key_id(uid: str, password_digest: str) -> str:
    """Return the name under which servers report a member key."""
    return fingerprint(f"{uid} {password_digest}")


def cluster_id(namespace: str, uid: str) -> str:
    """Return the name that members show to any client. The name must not reveal the UID."""
    return f"{namespace}/{fingerprint(uid)}"


def copy_prefix(schedule: str, uid: str) -> str:
    """Return what replaces a schedule's name in the backups of a copy, which shares the original's store."""
    return f"{schedule[:SCHEDULE_LENGTH_KEPT]}-{fingerprint(f'{uid} {schedule}')[:SUFFIX_LENGTH]}"


def fingerprint(text: str) -> str:
    """Return a short hash."""
    return hashlib.sha256(text.encode()).hexdigest()[:FINGERPRINT_LENGTH]
