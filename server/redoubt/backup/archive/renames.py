"""Handle a source with `rename-command`, whose replication stream has the new names.

Redoubt records the names in its snapshot. For other sources, the archiver can only find out which commands
are renamed, and the user supplies the names to the restore.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import text_of

OPTION_HINT: Final = "`--rename-command NAME NEW-NAME`"
REPLICATED_FLAGS: Final = frozenset(("write", "may_replicate"))
REPLICATED_COMMANDS: Final = frozenset(("function", "publish", "script", "spublish", "xgroup"))
"""These commands reach the stream, although COMMAND may show neither flag for them."""


def rename_warning(node: Node) -> str:
    """Describe a source's renamed writes, or return "". A source that refuses COMMAND gives no warning."""
    try:
        # COMMAND lists the original names, and COMMAND INFO looks up the new names.
        names = [
            text_of(row[0])
            for row in node.execute_checked("COMMAND")
            if text_of(row[0]) in REPLICATED_COMMANDS or not REPLICATED_FLAGS.isdisjoint(map(text_of, row[2]))
        ]
        rows = node.execute_checked("COMMAND", "INFO", *names)
    except ClusterError:
        return ""
    finally:
        node.client.close()
    renamed = [name for name, row in zip(names, rows, strict=False) if not row or text_of(row[0]) != name]
    if not renamed:
        return ""
    return (
        f"{node.address} has renamed {', '.join(sorted(renamed)).upper()}, and does not record the new "
        f"names. To restore or verify this archive, pass {OPTION_HINT} for each of these commands"
    )


def rename_directives(renames: Mapping[str, str]) -> list[str]:
    """Return the arguments that give a scratch server these names. Two commands may have swapped names."""
    steps = [(name, f"redoubt-renaming-{name}") for name in renames]
    steps += [(f"redoubt-renaming-{name}", new_name) for name, new_name in renames.items()]
    return [word for step in steps for word in ("--rename-command", *step)]
