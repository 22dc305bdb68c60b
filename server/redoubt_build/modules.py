"""Which modules of the server are compiled, by which compiler, and which of them are worth optimizing.

Cython compiles each `.pyx` file, which replaces the `.py` file of the same name. mypyc compiles the other
modules, except for those in INTERPRETED. All names are paths below server/redoubt without a suffix. The name
of a package covers all of its modules.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
SERVER: Final = ROOT / "server" / "redoubt"

# The compiled modules import nothing from these packages.
TOOLS: Final = {
    "backup": "runs in its own Pods, and its libraries are not in the server image",
    "follow": "mostly waits for servers",
    "cli": "is interactive",
    "toolkit": "connects the three tools above to servers",
}
INTERPRETED: Final = {
    **TOOLS,
    "search": "spends its time in its libraries, and loads only with the first index",
    "sites": "works once per read or tick, and loads only with a site name",
    "scripting/interpreted": "runs only in the interpreted server",
    "commands/json/inspection": "only arranges the results of compiled code",
    "data/encodings/json_text": "spends its time in orjson",
    "data/knn": "spends its time in faiss and numpy",
    "data/vector_sets": "spends its time in faiss and numpy",
    "persist/value_types/vector_set": "imports its libraries at first use",
    "persist/value_types/vector_set_format": "spends its time in numpy",
    "data/json/filters": "consists of closures, which compile to much code and gain little",
    "data/json/formatting": "spends its time in regular expressions",
    "data/json/patterns": "spends its time in RE2",
    "data/json/path_parser": "caches its results",
    "commands/probabilistic/bloom_inspection": "runs rarely, and mostly copies bytes",
    "data/algorithms/edit_distance": "serves only search",
    "data/storage/sorted_terms": "spends its time in bisect",
    "data/types/suggestions": "serves only search",
    "persist/value_types/suggestions": "serves only search",
    "data/algorithms/posix_regex": "runs once for each new pattern",
    "data/native/arrays/aggregation": "runs only in the interpreted server",
    "data/native/probabilistic/murmur": "runs only in the interpreted server",
    "resp/grisu": "spends its time in large integers",
    "runtime/system/file_locks": "runs once",
    "runtime/system/password_files": "runs once for each reload",
    "main": "runs once",
    "launch": "runs once",
    "reference": "runs with python -m, which needs the source",
    "runtime/system/syslog": "subclasses a logging handler",
    "runtime/system/logfile": "subclasses logging.Formatter, and the hot path does not log",
    "runtime/net/dialer": "runs once per outgoing connection",
    "runtime/tls/site_trust": "runs once per handshake",
    "runtime/net/health": "serves about one request per second",
}
# These run for every command, reply, replicated write or loaded key. The rest is optimized one level lower.
HOT: Final = (
    "dispatch", "hooks", "interfaces", "node", "state", "data", "resp", "statistics", "access/check",
    "clients/replies", "command_table", "clients/pubsub", "clients/transaction", "clients/watches",
    "persist/codec/source", "persist/rdb/loader", "persist/rdb/reader", "clients/blocking",
    "clients/key_waits", "cluster/routing", "cluster/wire/publishing", "cluster/slots", "persist/aof/log",
    "persist/aof/writer", "replication/backlog", "replication/coordinator", "replication/stream",
    "replication/unit", "scripting/api", "scripting/engine", "scripting/lua_state", "scripting/run",
    "scripting/scripts", "runtime/clock", "runtime/busy/blocking_request", "runtime/net/tls_stream",
    "runtime/loop", "runtime/reactor", "runtime/files/effects", "runtime/net/acceptor", "runtime/net/poller",
    "runtime/net/stream", "runtime/net/transport", "runtime/net/output_queue", "runtime/tls/session",
    "persist/snapshot", "persist/rdb/writer", "replication/applier",
    "commands/arguments", "commands/lookup", "commands/reply_size", "commands/timeouts",
    "commands/arrays/array", "commands/arrays/array_reading", "commands/connections/pubsub",
    "commands/connections/transaction", "commands/hashes/hash", "commands/hashes/hash_reading",
    "commands/keys/expiry", "commands/keys/generic", "commands/lists/list", "commands/lua/script",
    "commands/probabilistic/bloom", "commands/probabilistic/hyperloglog", "commands/sets/set",
    "commands/sorted_sets/sorted_set", "commands/sorted_sets/sorted_set_blocking",
    "commands/sorted_sets/sorted_set_pop",
    "commands/sorted_sets/sorted_set_range", "commands/streams/stream", "commands/streams/stream_arguments",
    "commands/streams/stream_group", "commands/streams/stream_pending", "commands/streams/stream_propagation",
    "commands/streams/stream_range", "commands/streams/stream_reading", "commands/streams/stream_trimming",
    "commands/lists/list_reply", "commands/sorted_sets/sorted_set_reply", "commands/streams/stream_reply",
    "commands/strings/bitmap", "commands/strings/counter", "commands/strings/string",
)  # fmt: skip


def cython_modules() -> list[str]:
    """Return the modules that Cython compiles."""
    return sorted(_name(path) for path in SERVER.rglob("*.pyx"))


def mypyc_modules() -> list[str]:
    """Return the modules that mypyc compiles. A compiled `__init__` or `__main__` recurses at import."""
    excluded = [*INTERPRETED, *cython_modules()]
    names = (_name(path) for path in SERVER.rglob("*.py") if path.stem not in ("__init__", "__main__"))
    return sorted(name for name in names if not is_among(name, excluded))


def is_among(name: str, names: Iterable[str]) -> bool:
    """Return whether a module or one of its packages is in `names`."""
    return any(name == other or name.startswith(f"{other}/") for other in names)


def _name(path: Path) -> str:
    return path.relative_to(SERVER).with_suffix("").as_posix()
