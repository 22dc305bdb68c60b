"""One moment of a cluster: what the probe found, and what the operator and Prometheus claimed.

`recorder.py` produces samples, and `verdict.py` checks them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple


class Trouble(StrEnum):
    """A kind of problem that the probe can find. The values appear in violations."""

    OUTAGE = "writes or reads fail"
    MISSING_REPLICA = "a replica is missing"
    BAD_ROUTE = "the replicas' Service routes to a Pod that refuses reads"
    UNHEALTHY_MEMBER = "a member is unhealthy"
    """Demands no report, because the shard may be complete without the member. It justifies a report."""


class Problem(NamedTuple):
    """A problem lasts as long as consecutive samples have the same trouble with the same subject."""

    trouble: Trouble
    subject: str


@dataclass(frozen=True, slots=True)
class Health:
    """The result of one probe."""

    problems: Mapping[Problem, str] = field(default_factory=dict)
    """The evidence for each problem."""
    members: frozenset[str] = frozenset()
    """The process and the role of each member. A change reveals a restart or failover between two probes."""

    @property
    def is_redundant(self) -> bool:
        """Whether every shard serves clients and has all its replicas."""
        return not self.has(Trouble.OUTAGE) and not self.has(Trouble.MISSING_REPLICA)

    def has(self, trouble: Trouble) -> bool:
        return any(one.trouble is trouble for one in self.problems)


class Condition(NamedTuple):
    """The status and the reason of a condition."""

    status: str
    reason: str


@dataclass(frozen=True, slots=True)
class Sample:
    """A probe, and the claims that were read right after the probe."""

    at_s: float
    health: Health
    conditions: Mapping[str, Condition]
    blockers: frozenset[str]
    alerts: frozenset[str]
    """The names of the alerts that are pending or firing."""
    firing: frozenset[str]
    leader: str
    """The holder of the operator's Lease."""
    renewed: str
    """The Lease's renewal time. Only its changes matter."""
    is_provoked: bool = False
    """Whether a fault or a change is in progress. A report can then be right although the probe succeeds."""
    api_delay_s: float = 0.0
    """The injected delay of each API write."""
