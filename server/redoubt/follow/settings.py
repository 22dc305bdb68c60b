"""Carry the options of `redoubt-follow start` from the command line to the main loop.

`program.py` builds the settings, and `follower.py` reads them.
"""

from __future__ import annotations

from dataclasses import dataclass

from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.source import SourceTopology


@dataclass(frozen=True, slots=True)
class Settings:
    """The options of `redoubt-follow start`."""

    sources: SourceTopology
    target: list[str]
    """The addresses of some members."""
    options: ConnectionOptions
    """The target's credentials and TLS options."""
    databases: frozenset[int] | None = None
    """The databases to follow. None stands for all."""
    replaces: bool = False
    directory: str | None = None
    migration_id: str = ""
    """Identifies the processes that run the same migration, one after another."""
