"""A node's part of the tie-breaker record.

The operator sets it with REDOUBT WITNESSES, and nodes.conf keeps it across restarts. See decision 0055.
"""

from __future__ import annotations

from typing import Final

# One pair per node. The IDs are in decimal, because earlier versions accept only numbers as values.
WITNESS_VARIABLE: Final = "redoubt-witness"
EXCLUDED_VARIABLE: Final = "redoubt-excluded"
VERSION_VARIABLE: Final = "redoubt-witnesses-version"


class Witnesses:
    """The nodes that renew this node's lease, and the nodes whose leases this node must not renew."""

    def __init__(self, version: int, node_ids: list[str], excluded_ids: list[str]) -> None:
        self.version = version
        self.node_ids = node_ids
        self.excluded_ids = excluded_ids

    def render(self) -> str:
        """Return the variables for nodes.conf, each with a leading space."""
        if not self.version:
            return ""
        words = [f" {VERSION_VARIABLE} {self.version}"]
        words += [f" {WITNESS_VARIABLE} {int(node_id, 16)}" for node_id in self.node_ids]
        words += [f" {EXCLUDED_VARIABLE} {int(node_id, 16)}" for node_id in self.excluded_ids]
        return "".join(words)

    def read(self, name: str, value: str) -> None:
        """Apply a numeric variable of nodes.conf, and ignore an unknown name."""
        if name == VERSION_VARIABLE:
            self.version = int(value)
        elif name == WITNESS_VARIABLE:
            self.node_ids.append(f"{int(value):040x}")
        elif name == EXCLUDED_VARIABLE:
            self.excluded_ids.append(f"{int(value):040x}")
