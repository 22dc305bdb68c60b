"""The table of all directives, assembled from one module per topic.

CONFIG GET, CONFIG SET, the configuration file and the reference page all use this table.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives import (
    cluster,
    compatibility,
    general,
    memory,
    network,
    persistence,
    process,
    replication,
    search,
    security,
    sites,
    tls,
)
from redoubt.config.directives.directive import Directive

# Keyed by the section titles of docs/reference/configuration.md.
TOPICS: Final[dict[str, list[Directive]]] = {
    "Network": network.ROWS,
    "General": general.ROWS,
    "Process management": process.ROWS,
    "Security": security.ROWS,
    "TLS": tls.ROWS,
    "Memory and eviction": [*memory.ROWS, *compatibility.ROWS],
    "Persistence": persistence.ROWS,
    "Replication": replication.ROWS,
    "Cluster": cluster.ROWS,
    "Sites": sites.ROWS,
    "Search": search.ROWS,
}

ROWS: Final[list[Directive]] = [row for rows in TOPICS.values() for row in rows]

# Keyed by name and by alias.
DIRECTIVES: Final[dict[str, Directive]] = {row.name: row for row in ROWS} | {
    row.alias: row for row in ROWS if row.alias
}
