"""The `command` decorator, the command table and command lookup.

    @command("GET", "key", group=STRING, flags=READONLY | FAST, key_flags=RO | ACCESS,
             memory=Memory.BOUNDED, since="1.0.0", complexity="O(1)",
             summary="Read the string stored at a key.")
    def get(ctx: Session, argv: list[bytes]) -> Reply: ...

The declaration is the only source of a command's arity, key positions, ACL categories, gates, COMMAND replies
and reference page. The decorator parses the usage line at import (see `usage`) and returns the handler
unchanged.

`TABLE` holds each name in upper and lower case, so the dispatcher usually needs one dictionary lookup. `find`
handles mixed case, subcommands such as "CONFIG GET", and unknown names.

Reference: https://redis.io/docs/latest/commands/command/ and the pages on command tips and ACLs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.command_table import gates as gate
from redoubt.command_table import keyspecs, renaming, replica_guard, usage
from redoubt.command_table.built_in_modules import VECTOR_SET_MODULE, module_of
from redoubt.command_table.command_flags import (
    ADMIN,
    ALLOW_BUSY,
    ASKING,
    BLOCKING,
    CONSUMES,
    DENYOOM,
    DRAINS,
    ENQUEUES,
    FAST,
    FLAG_NAMES,
    LOADING,
    MAY_REPLICATE,
    MODULE,
    MOVABLE_KEYS,
    NEEDS_ROLE,
    NO_ASYNC_LOADING,
    NO_AUTH,
    NO_MANDATORY_KEYS,
    NO_MULTI,
    NOSCRIPT,
    POPS,
    PUBSUB,
    READONLY,
    ROUTED_BY_CURSOR,
    SKIP_MONITOR,
    SKIP_SLOWLOG,
    STALE,
    STOPS_ON_DISK_ERROR,
    SUBSCRIBED,
    TOUCHES_ARBITRARY_KEYS,
    UNQUEUED,
    WRITE,
    gates_of_flags,
    with_implied_categories,
)
from redoubt.command_table.documentation import ENCODED_REPLIES, Documentation
from redoubt.command_table.keyspecs import (
    ACCESS,
    DELETE,
    INCOMPLETE,
    INSERT,
    NOT_KEY,
    OW,
    RM,
    RO,
    RW,
    UPDATE,
    VARIABLE_FLAGS,
    KeySpec,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import acl_category_of
from redoubt.command_table.unknown import QUOTED_BYTES_MAX, unknown_command, unknown_subcommand
from redoubt.resp.replies import CommandError, ErrorReply, Reply, SimpleString

# The public names, including the key flags, so that a command module needs only one import.
__all__ = [
    "ACCESS",
    "ADMIN",
    "ALLOW_BUSY",
    "ARGC_UNLIMITED",
    "ASKING",
    "BITMAP",
    "BLOCKING",
    "CLUSTER",
    "CONNECTION",
    "CONSUMES",
    "CONTAINERS",
    "DELETE",
    "DENYOOM",
    "DRAINS",
    "ENQUEUES",
    "FAST",
    "FLAG_NAMES",
    "GENERIC",
    "GEO",
    "HASH",
    "HYPERLOGLOG",
    "INCOMPLETE",
    "INSERT",
    "LIST",
    "LOADING",
    "MAY_REPLICATE",
    "MODULE",
    "MOVABLE_KEYS",
    "NEEDS_ROLE",
    "NOSCRIPT",
    "NOT_KEY",
    "NO_ASYNC_LOADING",
    "NO_AUTH",
    "NO_MANDATORY_KEYS",
    "NO_MULTI",
    "OW",
    "POPS",
    "PUBSUB",
    "PUBSUB_GROUP",
    "READONLY",
    "RM",
    "RO",
    "ROUTED_BY_CURSOR",
    "ROWS",
    "RW",
    "SCRIPTING",
    "SERVER",
    "SET",
    "SKIP_MONITOR",
    "SKIP_SLOWLOG",
    "SORTED_SET",
    "STALE",
    "STOPS_ON_DISK_ERROR",
    "STREAM",
    "STRING",
    "SUBSCRIBED",
    "TABLE",
    "TOUCHES_ARBITRARY_KEYS",
    "TRANSACTIONS",
    "UNQUEUED",
    "UPDATE",
    "VARIABLE_FLAGS",
    "WRITE",
    "WRONG_ARITY",
    "Container",
    "Handler",
    "KeySpec",
    "Row",
    "all_rows",
    "command",
    "container",
    "find",
    "flags_of",
    "gates_of_flags",
    "keys_of",
    "make_container",
    "unknown_command",
    "wrong_arity",
    "wrong_subcommand_arity",
]

# Command groups, as in COMMAND DOCS.
GENERIC: Final = "generic"
STRING: Final = "string"
LIST: Final = "list"
SET: Final = "set"
SORTED_SET: Final = "sorted-set"
HASH: Final = "hash"
PUBSUB_GROUP: Final = "pubsub"
TRANSACTIONS: Final = "transactions"
CONNECTION: Final = "connection"
SERVER: Final = "server"
SCRIPTING: Final = "scripting"
HYPERLOGLOG: Final = "hyperloglog"
CLUSTER: Final = "cluster"
GEO: Final = "geo"
STREAM: Final = "stream"
BITMAP: Final = "bitmap"

# The default ACL category of each group. `type_catalog` has the categories of the value types.
_CATEGORIES: Final = {
    GENERIC: "keyspace",
    TRANSACTIONS: "transaction",
    CONNECTION: "connection",
    SCRIPTING: "scripting",
    HYPERLOGLOG: "hyperloglog",
    GEO: "geo",
    BITMAP: "bitmap",
    "search": "search",
}

ARGC_UNLIMITED: Final = 1 << 31
# Durations of 2 ** 20 us (about a second) or more share the last histogram bucket.
DURATION_BITS_MAX: Final = 20
# This many calls of each command are timed before sampling begins, also after CONFIG RESETSTAT.
FIRST_CALLS_TIMED: Final = 64
WRONG_ARITY: Final = b"ERR wrong number of arguments for '%s' command"

# The first argument is the `Session`, which belongs to a higher layer and cannot be imported here.
Handler = Callable[[Any, list[bytes]], Reply]
KeyFinder = Callable[[list[bytes]], "list[bytes] | None"]
FlagFinder = Callable[[Any, "Row", list[bytes]], int]


class TotalDuration:
    """The sum of `usec` over all rows, which saves INFO a walk through the table."""

    def __init__(self) -> None:
        self.usec = 0


TOTAL_DURATION: Final = TotalDuration()


class Row:
    """One entry of the command table: a handler, its metadata and its statistics."""

    def __init__(self, name: str, flags: int, run: Handler, documentation: Documentation) -> None:
        self.name = name.lower().replace(" ", "|")
        self.run = replica_guard.guarded(self.name, documentation.group, run) if flags & WRITE else run
        self.flags = flags | MODULE if module_of(self.name) else flags
        self.gates = 0
        # Whether the work grows with the data. If so, `redoubt.dispatch.slow_commands` times every call.
        self.is_timed = False
        self.first_calls_left = FIRST_CALLS_TIMED
        self.memory = Memory.BOUNDED
        # Whether the handler may be stopped at any allocation. See `redoubt.dispatch.memory_guard`.
        self.is_stoppable = False
        self.arity = 0
        self.argc_min = 0
        self.argc_max = ARGC_UNLIMITED
        # The legacy key range of COMMAND INFO. first_key is 0 if no key has a fixed position. Cluster routing
        # takes a fast path if first_key == last_key and MOVABLE_KEYS is not set.
        self.first_key = 0
        self.last_key = 0
        self.step = 0
        self.key_specs: list[KeySpec] = []
        # Lists the keys of a call if the key specifications are not sufficient.
        self.find_keys: KeyFinder | None = None
        # Returns the flags of a call if they vary, for example with a script's shebang.
        self.find_flags: FlagFinder | None = None
        self.categories: list[str] = []
        self.tips: tuple[str, ...] = ()
        self.documentation = documentation
        # Statistics for INFO commandstats. The dispatcher samples durations. `durations[n]` counts the calls
        # that took from 2 ** (n - 1) to below 2 ** n us. The list is empty until the first sample.
        self.calls = 0
        self.usec = 0
        self.rejected_calls = 0
        self.failed_calls = 0
        self.durations: list[int] = []

    def add_duration(self, duration_us: int, calls: int) -> None:
        """Record a sampled duration that represents `calls` calls."""
        if not self.durations:
            self.durations = [0] * (DURATION_BITS_MAX + 1)
        self.durations[min(duration_us.bit_length(), DURATION_BITS_MAX)] += calls
        self.usec += duration_us * calls
        TOTAL_DURATION.usec += duration_us * calls

    def reset_statistics(self) -> None:
        """Reset the statistics for CONFIG RESETSTAT."""
        TOTAL_DURATION.usec -= self.usec
        self.first_calls_left = FIRST_CALLS_TIMED
        self.calls = 0
        self.usec = 0
        self.rejected_calls = 0
        self.failed_calls = 0
        self.durations = []


class Container:
    """A command with subcommands, such as CONFIG. `row` handles a call without a subcommand."""

    def __init__(self, row: Row, is_runnable: bool) -> None:
        self.row = row
        self.is_runnable = is_runnable
        self.subcommands: dict[bytes, Row] = {}  # by lower-case name
        self.spellings: dict[bytes, Row] = {}  # the subcommands in upper and lower case


ROWS: Final[dict[bytes, Row]] = {}  # top-level commands and containers by lower-case name
ORIGINALS: Final[dict[bytes, Row]] = {}  # like ROWS, but unaffected by `rename-command`
TABLE: Final[dict[bytes, Row]] = {}  # commands without subcommands, in upper and lower case
CONTAINERS: Final[dict[bytes, Container]] = {}  # by lower-case name
_SPELLED_CONTAINERS: Final[dict[bytes, Container]] = {}  # in upper and lower case
_RUNNABLE: Final[list[Row]] = []


def all_rows() -> list[Row]:
    """List all runnable commands and subcommands. Every scrape needs the list, so callers share it."""
    if not _RUNNABLE:
        containers = {parent.row.name for parent in CONTAINERS.values() if not parent.is_runnable}
        _RUNNABLE.extend([row for row in ROWS.values() if row.name not in containers])
        for parent in CONTAINERS.values():
            _RUNNABLE.extend(parent.subcommands.values())
    return _RUNNABLE


def table_changed() -> None:
    """Drop everything that is derived from the table."""
    ENCODED_REPLIES.clear()
    _RUNNABLE.clear()


def command[Function: Handler](
    name: str,
    line: str = "",
    *,
    group: str,
    flags: int = 0,
    key_flags: int | tuple[int, ...] = 0,
    memory: Memory,
    since: str,
    complexity: str,
    summary: str,
    arity: int = 0,
    categories: tuple[str, ...] | None = None,
    key_specs: list[KeySpec] | None = None,
    find_keys: KeyFinder | None = None,
    tips: tuple[str, ...] = (),
    find_flags: FlagFinder | None = None,
) -> Callable[[Function], Function]:
    """Register a handler under `name`. The name of a subcommand has two words.

    - line: the usage line without the name.
    - key_flags: how the command accesses its keys. Give one value, or one for each key argument.
    - memory: how the command stays below the hard memory limit.
    - arity, key_specs: needed only if Redis's values differ from those derived from the usage line.
    - categories: replaces the group's ACL category. Read, write, fast, slow and admin follow from `flags`.
    - find_keys: needed only if the key specifications cannot find all keys.
    - find_flags: needed only if the flags depend on the call, as for scripts.
    """

    def register(function: Function) -> Function:
        row = Row(name, flags, function, Documentation(line, group, since, complexity, summary))
        words = 1 + name.count(" ")
        arguments = row.documentation.arguments
        row.key_specs = keyspecs.derive(arguments, words, key_flags) if key_specs is None else key_specs
        row.find_keys = find_keys
        row.find_flags = find_flags
        row.tips = tips
        row.memory = memory
        _complete(row, arity or usage.arity(arguments, words), categories)
        _insert(name, row)
        return function

    return register


def container(name: str, *, group: str, since: str, summary: str) -> None:
    """Declare a command that only has subcommands, and generate its HELP subcommand."""
    documentation = Documentation("", group, since, "Depends on subcommand.", summary)
    row = Row(name, 0, run_container, documentation)
    _complete(row, -2, ())
    row.categories = ["slow"]
    key = name.lower().encode()
    assert key not in CONTAINERS, f"container {name} is declared twice"
    ROWS[key] = ORIGINALS[key] = row
    CONTAINERS[key] = Container(row, False)
    _declare_help(name, group, None)


def make_container(name: str, categories: tuple[str, ...]) -> None:
    """Allow subcommands for an already declared command, such as COMMAND."""
    row = ROWS[name.lower().encode()]
    CONTAINERS[name.lower().encode()] = Container(row, True)
    for key in (name.lower().encode(), name.upper().encode()):
        del TABLE[key]
    _declare_help(name, row.documentation.group, categories)


def _declare_help(name: str, group: str, categories: tuple[str, ...] | None) -> None:
    command(
        f"{name} HELP",
        group=group,
        flags=LOADING | STALE,
        memory=Memory.BOUNDED,
        since="5.0.0",
        complexity="O(1)",
        summary="List the subcommands and their arguments.",
        categories=categories,
    )(run_help)


def _insert(name: str, row: Row) -> None:
    table_changed()
    key = name.lower().encode()
    parent, _, subcommand = key.partition(b" ")
    if subcommand:
        assert parent in CONTAINERS, f"{name}: declare container({parent.decode().upper()!r}) first"
        subcommands = CONTAINERS[parent].subcommands
        assert subcommand not in subcommands, f"{name} is declared twice"
        subcommands[subcommand] = row
        found = _SPELLED_CONTAINERS[parent] = _SPELLED_CONTAINERS[parent.upper()] = CONTAINERS[parent]
        found.spellings[subcommand] = found.spellings[subcommand.upper()] = row
        return
    assert key not in ROWS, f"{name} is declared twice"
    ROWS[key] = ORIGINALS[key] = row
    TABLE[key] = TABLE[key.upper()] = row


def _complete(row: Row, arity: int, categories: tuple[str, ...] | None) -> None:
    """Set the fields that derive from the flags, the arity and the key specifications."""
    row.arity = arity
    row.argc_min = abs(arity)
    row.argc_max = arity if arity > 0 else ARGC_UNLIMITED
    _set_legacy_range(row)
    row.gates = _gates(row)
    complexity = row.documentation.complexity
    row.is_timed = not row.flags & FAST and (not complexity.startswith("O(1)") or "O(N" in complexity)
    row.is_stoppable = row.memory in (Memory.READS, Memory.BUILDS)
    group_category = _CATEGORIES.get(row.documentation.group) or acl_category_of(row.documentation.group)
    chosen = set(categories if categories is not None else (group_category,) if group_category else ())
    row.categories = with_implied_categories(row.flags, chosen)


def _set_legacy_range(row: Row) -> None:
    """Reduce the key specifications to first key, last key and step, as Redis does for old clients."""
    specs = row.key_specs
    if len(specs) == 1 and not specs[0].keyword and not specs[0].is_counted:
        only = specs[0]
        last = only.last if only.last < 0 else only.index + only.last
        row.first_key, row.last_key, row.step = only.index, last, only.step
        if only.flags & INCOMPLETE:
            row.flags |= MOVABLE_KEYS
        return
    last_before = 0
    for spec in specs:
        is_plain = not spec.keyword and not spec.is_counted and spec.step == 1
        if not is_plain or (last_before and last_before != spec.index - 1):
            row.flags |= MOVABLE_KEYS
            continue
        if spec.flags & INCOMPLETE:
            row.flags |= MOVABLE_KEYS
        last_before = spec.last if spec.last < 0 else spec.index + spec.last
        row.first_key = row.first_key or spec.index
        row.last_key = last_before if row.last_key >= 0 else row.last_key
        row.step = 1


def _gates(row: Row) -> int:
    """Return the gates that apply to a command."""
    flags = row.flags
    gates = gate.GATES_OF_EVERY_COMMAND | gates_of_flags(flags)
    if row.memory is Memory.ACCUMULATES:
        gates |= gate.GATE_OVERFULL
    if not flags & NO_AUTH:
        gates |= gate.GATE_AUTH | gate.GATE_ACL
    if not flags & UNQUEUED or row.name == "exec":
        gates |= gate.GATE_MULTI
    if row.key_specs or flags & (MOVABLE_KEYS | WRITE | MAY_REPLICATE) or row.name == "exec":
        gates |= gate.GATE_CLUSTER
    if (gates & gate.GATE_CLUSTER or flags & (WRITE | READONLY)) and not flags & PUBSUB:
        gates |= gate.GATE_SYNCHRONOUS | gate.GATE_NO_QUORUM
    if flags & STOPS_ON_DISK_ERROR:
        gates |= gate.GATE_DISK
    if flags & MAY_REPLICATE and row.key_specs:
        gates |= gate.GATE_HELD  # EVAL and FCALL may write to their keys
    if not flags & ALLOW_BUSY:
        gates |= gate.GATE_BUSY
    if not flags & LOADING:
        gates |= gate.GATE_LOADING
    if flags & (WRITE | READONLY | NEEDS_ROLE):
        gates |= gate.GATE_AWAITING
    if flags & (WRITE | READONLY):
        gates |= gate.GATE_REDIRECT
    if flags & (BLOCKING | POPS) and flags & WRITE:
        gates |= gate.GATE_HUNG_UP
    if not flags & SUBSCRIBED:
        gates |= gate.GATE_SUBSCRIBER
    if not flags & (SKIP_MONITOR | ADMIN):
        gates |= gate.MONITORED
    return gates


def rename(names: dict[str, str]) -> None:
    """Apply `rename-command`. Call this before the first client connects.

    `names` maps each client-facing name to the original name. A command that is missing is disabled.
    """
    table_changed()
    ROWS.clear()
    TABLE.clear()
    for name, original_name in names.items():
        key, original_key = name.lower().encode("utf-8", "surrogateescape"), original_name.encode()
        ROWS[key] = row = ORIGINALS[original_key]
        if key == original_key and key not in CONTAINERS:
            TABLE[key] = TABLE[key.upper()] = row
    renaming.set_names(names, [key.decode() for key in ORIGINALS])


def find(argv: list[bytes]) -> Row | ErrorReply:
    """Look up a call that missed `TABLE`: mixed case, a subcommand, a renamed or an unknown command."""
    if renaming.ORIGINAL_NAMES and not renaming.is_resolved(argv[0]):
        original_name = renaming.CLIENT_NAMES.get(argv[0].lower())
        if original_name is None:
            return unknown_command(argv)
        argv[0] = original_name
    parent = _SPELLED_CONTAINERS.get(argv[0])
    if parent is not None and len(argv) > 1:
        row = parent.spellings.get(argv[1])
        if row is not None:
            return row
    key = argv[0].lower()
    parent = CONTAINERS.get(key)
    if parent is None:
        return ORIGINALS.get(key) or unknown_command(argv)
    if len(argv) == 1:
        return parent.row if parent.is_runnable else wrong_arity(parent.row)
    return parent.subcommands.get(argv[1].lower()) or unknown_subcommand(parent.row.name, argv[1])


def wrong_arity(row: Row) -> ErrorReply:
    """Build the error for a call with too few or too many arguments."""
    name = row.name.upper() if module_of(row.name) == VECTOR_SET_MODULE else row.name  # as in Redis
    return ErrorReply(WRONG_ARITY % name.encode())


def wrong_subcommand_arity(argv: list[bytes]) -> CommandError:
    """Build the error for a variadic subcommand that got the wrong number of arguments."""
    text = b"ERR unknown subcommand or wrong number of arguments for '%s'. Try %s HELP."
    return CommandError(text % (argv[1][:QUOTED_BYTES_MAX], argv[0].upper()))


def keys_of(row: Row, argv: list[bytes], has_channels: bool = False) -> list[bytes] | None:
    """List the keys of a call in order, or return None if the call is malformed.

    A single key at a fixed position takes a fast path. `has_channels` includes shard channels and CLUSTERSCAN
    cursors, which are not keys but are routed like keys.
    """
    if row.first_key == row.last_key and not row.flags & MOVABLE_KEYS:
        not_key = row.flags & (PUBSUB | ROUTED_BY_CURSOR)
        if not_key and (not has_channels or (not_key == ROUTED_BY_CURSOR and argv[1] == b"0")):
            return []
        return [argv[row.first_key]] if row.first_key else []
    if row.find_keys is not None:
        return row.find_keys(argv)
    keys: list[bytes] = []
    for spec in row.key_specs:
        at, last = spec.span(argv)
        if at == keyspecs.MALFORMED:
            return None
        while at <= last and (has_channels or not spec.flags & NOT_KEY):
            keys.append(argv[at])
            at += spec.step
    return keys


def flags_of(ctx: object, row: Row, argv: list[bytes]) -> int:
    """Return the flags of one call. A script can declare its own flags."""
    return row.flags if row.find_flags is None else row.find_flags(ctx, row, argv)


def run_container(ctx: object, argv: list[bytes]) -> Reply:
    """Reject a container called without a subcommand. Only the container's row in ROWS refers to this."""
    return wrong_arity(ORIGINALS[argv[0].lower()])


def run_help(ctx: object, argv: list[bytes]) -> Reply:
    """Generate a container's HELP reply from its subcommand declarations, in Redis's format."""
    name = argv[0].lower()
    lines = [b"%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:" % name.upper()]
    for subcommand, row in sorted(CONTAINERS[name].subcommands.items()):
        if subcommand != b"help":
            line = usage.format_help(row.documentation.arguments).encode()
            lines += [b"%s %s" % (subcommand.upper(), line) if line else subcommand.upper()]
            lines += [b"    " + row.documentation.summary.encode()]
    return [SimpleString(line) for line in (*lines, b"HELP", b"    Print this help.")]
