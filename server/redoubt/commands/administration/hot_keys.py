"""HOTKEYS: find the keys that take the most CPU time or network traffic.

`redoubt.clients.hot_keys` collects the data. Reference: the HOTKEYS pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.hot_keys import Collection, Cost, collection_of
from redoubt.command_table.declare import ADMIN, NOSCRIPT, SERVER, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.data.key_slot import SLOTS
from redoubt.resp.replies import OK, CommandError, ErrorReply, MapReply, Reply
from redoubt.statistics.top_keys import TopKeys

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# Redis's limits.
COUNT_MAX: Final = 64
DURATION_S_MAX: Final = 1_000_000
SAMPLE_RATIO_MAX: Final = (1 << 31) - 1
TO_ONE_NODE: Final = ("request_policy:special",)

container("HOTKEYS", group=SERVER, since="8.6.0", summary="Find the keys that cost the most.")


@command(
    "HOTKEYS START",
    "METRICS (count [CPU] [NET]) [COUNT k:integer] [DURATION seconds] [SAMPLE ratio:integer]"
    " [SLOTS (count slot...)]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.6.0",
    complexity="O(1)",
    arity=-2,
    summary="Start to measure the CPU time or network bytes of each key, and discard earlier results.",
    tips=TO_ONE_NODE,
)
def hotkeys_start(ctx: Session, argv: list[bytes]) -> Reply:
    earlier = collection_of(ctx.state)
    if earlier is not None and earlier.is_active:
        return ErrorReply(b"ERR hotkey tracking session already in progress")
    collection = Collection(ctx.state)
    at = _parse_metrics(collection, argv)
    while at < len(argv):
        if at + 1 == len(argv):
            return ErrorReply(SYNTAX_ERROR)
        option, word = argv[at].upper(), argv[at + 1]
        at += 2
        if option == b"COUNT":
            collection.count = _positive(word, COUNT_MAX, b"COUNT must be between 1 and 64")
        elif option == b"DURATION":
            seconds = _positive(word, DURATION_S_MAX, b"DURATION must be between 1 and 1000000")
            collection.duration_ms_max = seconds * 1000
        elif option == b"SAMPLE":
            collection.sample_ratio = _positive(word, SAMPLE_RATIO_MAX, b"SAMPLE ratio must be positive")
        elif option == b"SLOTS":
            _parse_slots(collection, word, argv[at:])
            at += len(collection.slots)
        else:
            return ErrorReply(SYNTAX_ERROR)
    collection.start()
    return OK


def _parse_metrics(collection: Collection, argv: list[bytes]) -> int:
    """Parse the METRICS clause and return the index of the next argument."""
    if len(argv) < 4 or argv[2].upper() != b"METRICS":
        raise CommandError(b"ERR METRICS parameter is required")
    end = 4 + _positive(argv[3], 2, b"METRICS count must be > 0 and <= 2")
    if end > len(argv):
        raise CommandError(b"ERR METRICS count does not match number of metric types provided")
    names = [word.upper() for word in argv[4:end]]
    if b"CPU" not in names and b"NET" not in names:
        raise CommandError(b"ERR METRICS no valid metrics passed. Supported: CPU|NET")
    if names.count(names[0]) > 1:
        raise CommandError(b"ERR METRICS %b defined more than once!" % names[0])
    collection.by_cpu = TopKeys() if b"CPU" in names else None
    collection.by_net = TopKeys() if b"NET" in names else None
    return end


def _parse_slots(collection: Collection, count_word: bytes, words: list[bytes]) -> None:
    if not collection.state.config.is_cluster_mode:
        raise CommandError(b"ERR SLOTS parameter cannot be used in non-cluster mode")
    if collection.slots:
        raise CommandError(b"ERR SLOTS parameter already specified")
    count = _positive(count_word, SLOTS, b"SLOTS count must be between 1 and 16384")
    if count > len(words):
        raise CommandError(b"ERR not enough slot numbers provided")
    served = set(_served_slots(collection.state))
    invalid = b"ERR Invalid or out of range slot"
    for word in words[:count]:
        slot = integer(word, invalid)
        if not 0 <= slot < SLOTS:
            raise CommandError(invalid)
        if slot not in served:
            raise CommandError(b"ERR slot %d not handled by this node" % slot)
        if slot in collection.slots:
            raise CommandError(b"ERR duplicate slot number")
        collection.slots.add(slot)


def _positive(word: bytes, maximum: int, error: bytes) -> int:
    number = integer(word, b"ERR " + error)
    if not 0 < number <= maximum:
        raise CommandError(b"ERR " + error)
    return number


def _served_slots(state: ServerState) -> list[int]:
    if state.cluster is None or not state.config.is_cluster_mode:
        return list(range(SLOTS))
    return state.cluster.shard_slots()


@command(
    "HOTKEYS STOP",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.6.0",
    complexity="O(1)",
    summary="Stop measuring keys, and keep the results.",
    tips=TO_ONE_NODE,
)
def hotkeys_stop(ctx: Session, argv: list[bytes]) -> Reply:
    collection = collection_of(ctx.state)
    if collection is None or not collection.is_active:
        return None
    collection.stop()
    return OK


@command(
    "HOTKEYS RESET",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.6.0",
    complexity="O(1)",
    summary="Discard the results of a stopped measurement.",
    tips=TO_ONE_NODE,
)
def hotkeys_reset(ctx: Session, argv: list[bytes]) -> Reply:
    collection = collection_of(ctx.state)
    if collection is not None and collection.is_active:
        return ErrorReply(b"ERR hotkey tracking session in progress, stop tracking first")
    ctx.state.hot_keys = None
    return OK


@command(
    "HOTKEYS GET",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.6.0",
    complexity="O(K) for K keys returned",
    summary="Return the hottest keys and the totals of the running or latest measurement.",
    tips=("nondeterministic_output", "request_policy:special", "response_policy:special"),
)
def hotkeys_get(ctx: Session, argv: list[bytes]) -> Reply:
    """Return an array with one map, or a null reply if there is no collection."""
    collection = collection_of(ctx.state)
    if collection is None:
        return None
    collection.measure()
    scopes = _scopes(collection)
    fields: list[tuple[Reply, Reply]] = [
        (b"tracking-active", int(collection.is_active)),
        (b"sample-ratio", collection.sample_ratio),
        (b"selected-slots", _ranges(sorted(collection.slots) or _served_slots(ctx.state))),
        *[(name + b"-us", cost.usec) for name, cost in scopes],
        *[(b"net-bytes-" + name, cost.net_bytes) for name, cost in scopes],
        (b"collection-start-time-unix-ms", collection.started_ms),
        (b"collection-duration-ms", collection.duration_ms),
    ]
    if collection.by_cpu is not None:
        fields.append((b"total-cpu-time-user-ms", collection.user_ms))
        fields.append((b"total-cpu-time-sys-ms", collection.system_ms))
    if collection.by_net is not None:
        fields.append((b"total-net-bytes", collection.sampled.net_bytes))
    if collection.by_cpu is not None:
        fields.append((b"by-cpu-time-us", _heaviest(collection.by_cpu, collection.count)))
    if collection.by_net is not None:
        fields.append((b"by-net-bytes", _heaviest(collection.by_net, collection.count)))
    return [MapReply(fields)]


def _scopes(collection: Collection) -> list[tuple[bytes, Cost]]:
    scopes = []
    if collection.slots and collection.sample_ratio > 1:
        scopes.append((b"sampled-commands-selected-slots", collection.sampled))
    if collection.slots:
        scopes.append((b"all-commands-selected-slots", collection.selected_slots))
    return [*scopes, (b"all-commands-all-slots", collection.all_slots)]


def _ranges(slots: list[int]) -> list[Reply]:
    """Group ascending slots into [first, last] pairs. A lone slot is [slot]."""
    ranges: list[Reply] = []
    start = 0
    for at in range(1, len(slots) + 1):
        if at == len(slots) or slots[at] != slots[at - 1] + 1:
            ranges.append([slots[start]] if at == start + 1 else [slots[start], slots[at - 1]])
            start = at
    return ranges


def _heaviest(keys: TopKeys, count: int) -> list[Reply]:
    flat: list[Reply] = []
    for key, weight in keys.heaviest(count):
        flat += [key, weight]
    return flat
