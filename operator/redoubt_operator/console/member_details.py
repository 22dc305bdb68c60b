"""Query members on demand for latencies, memory breakdown, users, indexes, hot slots and slow commands.

A slow command is reported by its name and its number of arguments only, because access to the console must
not expose user data. The page computes rates by comparing two responses.
"""

from __future__ import annotations

import asyncio
import re
import time
from typing import Any, Final

from prometheus_client.parser import text_string_to_metric_families

from redoubt.resp.replies import Reply
from redoubt_operator.console.prefix_usage import PREFIX_FIELDS, read_prefixes
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import Unknown
from redoubt_operator.observe.members import slot_stats
from redoubt_operator.observe.scrapes import Monitor, ScrapeTarget
from redoubt_operator.observe.user_usage import USER_FIELDS, read_usage
from redoubt_operator.servers.connections import DEADLINE_S, CommandRefused, ConnectionFailed, ConnectionPool

MEMORY: Final = "redoubt_memory_bytes"
SAVED: Final = "redoubt_compression_saved_bytes"
LATENCY: Final = "redoubt_command_latency_seconds"
CALLS: Final = "redis_commands_total"
SECONDS: Final = "redis_commands_duration_seconds_total"
CLIENTS: Final = ("redis_connected_clients", "redis_blocked_clients", "redis_max_clients")
SEARCH_LATENCY: Final = "redoubt_search_query_duration_seconds"
INDEX_FIELDS: Final = {
    "redoubt_search_index_documents": "documents",
    "redoubt_search_index_bytes": "sizeBytes",
    "redoubt_search_index_backfill_ratio": "progress",
}
FAMILIES: Final = (
    MEMORY,
    SAVED,
    LATENCY,
    CALLS,
    SECONDS,
    *CLIENTS,
    SEARCH_LATENCY,
    *INDEX_FIELDS,
    *USER_FIELDS,
    *PREFIX_FIELDS,
)
QUERY: Final = "&".join(f"name[]={name}" for name in FAMILIES)
SLOW_COMMANDS: Final = 10
HOT_SLOTS: Final = 5
PIPELINED: Final = re.compile(rb"\(one of (\d+) pipelined commands")  # see redoubt.dispatch.slow_commands


class MemberDetails:
    """Queries the members of a cluster for the console's details view."""

    def __init__(self, monitor: Monitor, pool: ConnectionPool) -> None:
        self._monitor = monitor
        self._pool = pool

    async def collect(self, key: Key) -> dict[str, Any]:
        """Return each member's details by Pod name. `error` says why a part is missing."""
        targets = self._monitor.targets(key)
        found = await asyncio.gather(*(self._query(target) for target in targets))
        return {target.pod: one for target, one in zip(targets, found, strict=True)}

    async def _query(self, target: ScrapeTarget) -> dict[str, Any]:
        text, slow, slots = await asyncio.gather(
            self._monitor.read(target, QUERY),
            self._command(target, "SLOWLOG", "GET", SLOW_COMMANDS),
            self._hot_slots(target),
        )
        document = {"isMaster": target.is_master, "error": ""}
        if isinstance(text, Unknown):
            document["error"] = text.reason
        else:
            document |= read_metrics(text) | {"users": read_usage(text), "at": time.time()}
            document["prefixes"] = read_prefixes(text)
        if isinstance(slow, str):
            document["error"] = document["error"] or slow
        else:
            document["slowCommands"] = slow_commands(slow)
        return document | {"hotSlots": slots}

    async def _hot_slots(self, target: ScrapeTarget) -> list[dict[str, int]]:
        """Return the slots that use most of a master's CPU time, if the master measures it."""
        if not target.is_master:
            return []
        words = ("ORDERBY", "CPU-USEC", "LIMIT", HOT_SLOTS, "DESC")
        reply = await self._command(target, "CLUSTER", "SLOT-STATS", *words)
        if isinstance(reply, str):
            return []
        return [
            {"slot": one.slot, "keys": one.keys, "memoryBytes": one.memory_bytes, "cpuUs": one.cpu_us}
            for one in slot_stats(reply)
        ]

    async def _command(self, target: ScrapeTarget, *words: str | int) -> Reply | str:
        """Send a command to a member. Return the reply, or an error message as a string."""
        try:
            return await self._pool.existing(target.uid).call(*words, deadline_s=DEADLINE_S)
        except (ConnectionFailed, CommandRefused) as error:
            return str(error)


def read_metrics(text: str) -> dict[str, Any]:
    """Convert a member's metrics to the page's JSON."""
    found: dict[str, Any] = {"memory": {}, "latency": {}, "commands": {}, "clients": {}, "savedBytes": 0}
    for family in text_string_to_metric_families(text):
        for name, labels, value, *_ in family.samples:
            if name == MEMORY:
                found["memory"][labels["part"]] = value
            elif name == SAVED:
                found["savedBytes"] = value
            elif name == f"{LATENCY}_bucket" and labels["le"] != "+Inf":
                found["latency"].setdefault(labels["class"], []).append([float(labels["le"]), value])
            elif name in (CALLS, SECONDS):
                row = found["commands"].setdefault(labels["cmd"], {})
                row["calls" if name == CALLS else "seconds"] = value
            elif name in CLIENTS:
                found["clients"][name.split("_")[1]] = value
            elif name in INDEX_FIELDS:
                index = labels["index"] + ("" if labels["db"] == "db0" else f" ({labels['db']})")
                found.setdefault("indexes", {}).setdefault(index, {})[INDEX_FIELDS[name]] = value
            elif name == f"{SEARCH_LATENCY}_bucket" and labels["le"] != "+Inf":
                found.setdefault("searchLatency", []).append([float(labels["le"]), value])
    return found


def slow_commands(reply: Reply) -> list[dict[str, Any]]:
    """Parse the reply to SLOWLOG GET, and drop the arguments."""
    rows = reply if isinstance(reply, list) else []
    return [{"at": int(at), "us": int(us), **_name_and_arity(argv)} for _, at, us, argv, *_ in rows]


def _name_and_arity(argv: list[bytes]) -> dict[str, Any]:
    """Describe a logged command. The server times a pipeline as one batch, and logs its last command."""
    batch = PIPELINED.match(argv[0]) if len(argv) > 1 else None
    name, *arguments = argv[1:] if batch else argv
    described = {"command": bytes(name).decode(errors="replace").upper(), "arguments": len(arguments)}
    return described | ({"pipelined": int(batch[1])} if batch else {})
