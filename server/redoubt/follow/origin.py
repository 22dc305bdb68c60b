"""Describe where a target's data came from.

`target_shards.py` stores an `Origin` in each progress key. After a restart, `ownership.py` compares the
stored origin with the origin of the running migration.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field


@dataclass(frozen=True, slots=True)
class Origin:
    """The source and the options of a migration.

    A restart changes a source's replication IDs, and a move changes its addresses. Either one is therefore
    enough to recognize the source.
    """

    addresses: list[str]
    """The addresses that the user gave. Those of Sentinels start with the master's name."""
    replids: list[str]
    databases: list[int] | None
    """None stands for all."""
    run_ids: list[str] = field(default_factory=list)
    """The processes of the source's masters. An older record has none."""

    def encoded(self) -> bytes:
        """Return the value of the progress key's field."""
        return json.dumps(asdict(self)).encode()

    def includes_database(self, database: int) -> bool:
        """Return whether the migration copies a database."""
        return self.databases is None or database in self.databases


def decode_origin(text: bytes | None) -> Origin | None:
    """Decode the progress key's field. Older releases wrote none."""
    if not text:
        return None
    found = json.loads(text)
    return Origin(found["addresses"], found["replids"], found["databases"], found.get("run_ids", []))
