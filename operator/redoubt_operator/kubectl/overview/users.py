"""Summarize a cluster's RedoubtUsers: one line if all are ready, and the reasons if some are not.

The conditions come from plan/status/requested_user_status.py.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone, entry, most_urgent
from redoubt_operator.kubectl.overview.related import Listing
from redoubt_operator.model.user_requests import UserReason
from redoubt_operator.plan.core.messages import abridged

TITLE: Final = "RedoubtUsers"
NAMED_MAX: Final = 3  # More names would not fit on one line.


@dataclass(frozen=True, slots=True)
class UserState:
    """The state of one RedoubtUser."""

    name: str  # As NAMESPACE/NAME.
    tone: Tone
    state: str
    message: str


def users_entry(users: Listing) -> Entry | None:
    """Return the entry, or None if the cluster is known to have no RedoubtUsers."""
    if not users.items:
        return entry(TITLE, Tone.NEUTRAL, users.note) if users.note else None
    states = [user_state(one) for one in users.items]
    unready = [one for one in states if one.tone is not Tone.GOOD]
    summary = f"{len(states) - len(unready)} of {len(states)} ready"
    if not unready and len(states) <= NAMED_MAX:
        summary += f" ({', '.join(one.name for one in states)})"
    notes = [Detail(Tone.NEUTRAL, users.note)] if users.note else []
    return entry(TITLE, Tone.GOOD, f"{summary}.", [*most_urgent(_by_reason(unready), "reasons"), *notes])


def user_state(user: Json) -> UserState:
    """Return a user's state. A status that describes an older spec does not count."""
    metadata, status = user["metadata"], user["status"]
    name = f"{metadata['namespace']}/{metadata['name']}"
    conditions = {one["type"]: one for one in status.get("conditions") or ()}
    ready = conditions.get("Ready")
    if ready is None or status.get("observedGeneration") != metadata.get("generation"):
        message = "The operator has not reconciled the latest spec yet."
        return UserState(name, Tone.WAITING, str(UserReason.PENDING), message)
    if ready["status"] == "True":
        return UserState(name, Tone.GOOD, "Ready", "")
    is_stalled = conditions.get("Stalled", {}).get("status") == "True"
    return UserState(
        name, Tone.BAD if is_stalled else Tone.WAITING, ready["reason"], abridged(ready["message"])
    )


def _by_reason(unready: list[UserState]) -> list[Detail]:
    """Describe one user for each reason, so that many users with one mistake hide no other mistake."""
    groups: dict[str, list[UserState]] = {}
    for one in unready:
        groups.setdefault(one.state, []).append(one)
    details = []
    for first, *others in groups.values():
        more = f" and {len(others)} more" if others else ""
        details.append(Detail(first.tone, f"{first.name}{more}: {first.state}: {first.message}"))
    return details
