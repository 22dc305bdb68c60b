"""Keeps the effect of a JSON write the same on replicas and in logs, although releases differ in two rules.

    Rule                                                  Applies from       Before
    JSON.DEL of the root's last member deletes the key    Redis 8.0          The empty root stays.
    A comparison holds if it holds for any value          Redis 8.8          Several values are undefined.

Clients get both rules. A replayed command gets the rules of its writer (`Session.semantics_version`), which
for every release of Redoubt are the old rules. A master therefore never propagates a command that depends on
these rules, or on the regular expression library. It propagates the command with exact paths instead.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.json.path_parser import PATH_BYTES_MAX

DELETES_EMPTY_ROOT_SINCE: Final = 80000
COMPARES_ANY_VALUE_SINCE: Final = 80800
# Exact paths may take this much more than the whole document, because they keep the command's event.
EXTRA_BYTES_MAX: Final = 64 * 1024
# The framing and the name of one more command.
COMMAND_BYTES: Final = 48


def fits(paths: list[bytes], argument_bytes: int, document_bytes: int) -> bool:
    """Return whether one command for each path is valid, and is no worse than sending the whole document."""
    size_bytes = len(paths) * (COMMAND_BYTES + argument_bytes)
    for path in paths:
        if len(path) > PATH_BYTES_MAX:
            return False
        size_bytes += len(path)
    return len(paths) == 1 or size_bytes <= document_bytes + EXTRA_BYTES_MAX
