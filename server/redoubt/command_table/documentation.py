"""The descriptive part of a command's declaration, and the cache of the replies that describe commands.

`redoubt.command_table.declare` clears the cache, and `redoubt.commands.administration.introspection` fills
it.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table import keyspecs, usage
from redoubt.resp.replies import Encoded

# The replies of COMMAND INFO and COMMAND DOCS by subcommand, protocol version and command name. An empty name
# stands for all commands. The command table bounds the cache, and every change of the table must clear it.
ENCODED_REPLIES: Final[dict[tuple[str, int, str], Encoded]] = {}


class Documentation:
    """The parts of a declaration that COMMAND DOCS and the reference pages show."""

    def __init__(self, line: str, group: str, since: str, complexity: str, summary: str) -> None:
        self.usage = line
        self.group = group
        self.since = since
        self.complexity = complexity
        self.summary = summary

    @property
    def arguments(self) -> list[usage.Argument]:
        """The parsed usage line. Keeping the trees of all commands would take 0.5 MB."""
        arguments = usage.parse(self.usage)
        keyspecs.assign_indexes(arguments, 0)
        return arguments
