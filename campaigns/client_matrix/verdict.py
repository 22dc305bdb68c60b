"""Decide whether a client noticed more of an event than it may."""

from __future__ import annotations

from typing import Final

from campaigns.client_matrix.application import Outcome
from campaigns.client_matrix.events import Event

WAIT_S_MAX: Final = 2.0


def fault(event: Event, outcome: Outcome) -> str:
    if outcome.is_stranded:
        return "stranded"
    if event.is_outage:
        return ""
    return "error" if outcome.errors else "slow" if outcome.longest_s > WAIT_S_MAX else ""
