"""The options of a chaos run, which `chaos_command.py` takes from its command line.

The defaults give the full campaign. The selections narrow a run to reproduce one case.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from campaigns.workloads.registers import PAUSE_S
from devcluster import commits


@dataclass(frozen=True, slots=True)
class ChaosOptions:
    """The cluster under test, the actions to run, and the effort of the checks."""

    is_synchronous: bool = False
    is_replicated: bool = False
    replicas: int = 2
    """Replicas for each shard. With fewer than 2, a kill during a rolling update can lose data."""
    persistence: str = ""
    """The first persistence mode. If empty, the seed decides."""
    commit: str = ""
    """An older commit whose servers and alerting rules to use. The caller installs its operator."""
    actions: tuple[str, ...] = ()
    """The names of the only actions to run."""
    fields: tuple[str, ...] = ()
    """Shell patterns. Each matching field of the spec gets a mistake once, and then the run ends."""
    hold_s: float | None = None
    """The duration of every lasting fault. If None, the seed decides."""
    pause_s: float = PAUSE_S
    """The pause between two operations of a client."""
    final_restores: int = 2
    has_calm_periods: bool = True
    visualizations: Path | None = None
    """A directory for HTML views of histories that are not linearizable."""

    @property
    def checkout(self) -> Path:
        """The sources of the version under test. An older commit is installed at first use."""
        return commits.build(self.commit) if self.commit else commits.REPOSITORY

    @property
    def read_command(self) -> str:
        """A replica of the Replicated topology answers GET with old data, but refuses GETEX as a write."""
        return "GETEX" if self.is_replicated else "GET"
