"""The registry of data types: how the workload writes each type, and how the checker reads it back.

To add a type, write its operations and its reader, then add one row to DATA_TYPES.

An operation returns commands and a function that computes the new value from the old value and the replies.
`Draw.value` is None if the key is absent or may expire before the commands run. The commands must then be
valid whether or not the key exists. A reader is a generator that yields commands and receives their replies.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any

from tests.recovery.draw import LARGE_COUNT, Draw

Command = tuple[bytes | str | int | float, ...]
Change = tuple[list[Command], Callable[[Any, list[Any]], Any]]
Reader = Generator[list[Command], list[Any], Any]

LARGE_BYTES = 70_000
NO_ID = b"0-0"
EMPTY_DIGEST = "2d06800538d394c2"  # XXH3 of the empty string


def pairs(flat: list[Any]) -> dict[Any, Any]:
    """Turn a RESP2 map into a dict."""
    return dict(zip(flat[::2], flat[1::2], strict=True))


def _flat(items: dict[Any, Any]) -> list[Any]:
    return [part for pair in items.items() for part in pair]


def _without(items: dict[Any, Any], names: list[Any]) -> dict[Any, Any]:
    return {name: item for name, item in items.items() if name not in names}


def one_command(name: str, *arguments: str | int, convert: Callable[[Any], Any]) -> Callable[[bytes], Reader]:
    """Return a reader that needs a single command."""

    def read(key: bytes) -> Reader:
        (reply,) = yield [(name, key, *arguments)]
        return convert(reply)

    return read


# Strings, and the types that are stored in strings.


def _append(draw: Draw) -> Change:
    text = draw.random.randbytes(LARGE_BYTES) if draw.is_large else draw.text()
    return [("APPEND", draw.key, text)], lambda old, _: old + text


def _set_range(draw: Draw) -> Change:
    at, text = draw.random.randrange(100), draw.text() + b"!"
    return [
        ("SETRANGE", draw.key, at, text)
    ], lambda old, _: old.ljust(at, b"\0")[:at] + text + old[at + len(text) :]


def _set(draw: Draw) -> Change:
    text = draw.text()
    return [("SET", draw.key, text, "KEEPTTL")], lambda old, _: text


def _set_conditionally(draw: Draw) -> Change:
    text = draw.text()
    commands: list[Command] = [
        ("SET", draw.key, text, "IFNE", "never written", "KEEPTTL"),
        ("SET", draw.key, text, "IFDNE", "0" * 16, "KEEPTTL"),
        ("MSETEX", 1, draw.key, text, "KEEPTTL"),
    ]
    if draw.value is not None:
        commands.append(("SET", draw.key, text, "IFEQ", draw.value, "KEEPTTL"))
    return [draw.random.choice(commands)], lambda old, _: text


def _set_by_digest(draw: Draw) -> Change:
    text = draw.text()
    commands: list[Command] = [
        ("SET", draw.key, "", "KEEPTTL"),
        ("SET", draw.key, text, "IFDEQ", EMPTY_DIGEST, "KEEPTTL"),
    ]
    return commands, lambda old, _: text


def _delete_conditionally(draw: Draw) -> Change:
    if draw.value is not None and draw.random.random() < 0.5:
        return [("DELIFEQ", draw.key, draw.value)], lambda old, _: None
    return [("DELEX", draw.key, "IFNE", "never written")], lambda old, _: None


def _increment_within_bounds(draw: Draw) -> Change:
    step, kind = draw.random.randint(-1000, 1000), draw.random.choice(["BYINT", "BYFLOAT"])
    command = ("INCREX", draw.key, kind, step, "UBOUND", 500, "SATURATE")
    return [command], lambda old, _: b"%d" % min(int(old or 0) + step, 500)


def _increment(draw: Draw) -> Change:
    step = draw.random.randint(-1000, 1000)
    name = draw.random.choice(["INCRBY", "INCRBYFLOAT"])
    return [(name, draw.key, step)], lambda old, _: b"%d" % (int(old or 0) + step)


def _set_bit(draw: Draw) -> Change:
    index, bit = divmod(draw.random.randrange(4000), 8)

    def apply(old: bytes, _: list[Any]) -> bytes:
        bits = bytearray(old.ljust(index + 1, b"\0"))
        bits[index] |= 0x80 >> bit
        return bytes(bits)

    return [("SETBIT", draw.key, index * 8 + bit, 1)], apply


def _combine_bits(draw: Draw) -> Change:
    """BITOP propagates these operators as SET or DEL. With two equal sources, only ANDOR keeps any bit."""
    operator = draw.random.choice(["DIFF", "DIFF1", "ONE", "ANDOR"])
    commands: list[Command] = [("BITOP", operator, draw.key, draw.key, draw.key)]
    return commands, lambda old, _: (old if operator == "ANDOR" else bytes(len(old))) or None


def _count_distinct(draw: Draw) -> Change:
    """The model does not compute HyperLogLog registers. It records the bytes that the master stored."""
    return [("PFADD", draw.key, *draw.members()), ("GET", draw.key)], lambda old, replies: replies[1]


# Lists.


def _push(draw: Draw) -> Change:
    items = tuple(draw.text() for _ in draw.members())
    if draw.random.random() < 0.5:
        return [("RPUSH", draw.key, *items)], lambda old, _: old + items
    return [("LPUSH", draw.key, *items)], lambda old, _: items[::-1] + old


def _pop(draw: Draw) -> Change:
    return [("LPOP", draw.key)], lambda old, _: old[1:] or None


def _rotate(draw: Draw) -> Change:
    return [("LMOVE", draw.key, draw.key, "LEFT", "RIGHT")], lambda old, _: old[1:] + old[:1] or None


# Sets.


def _add_members(draw: Draw) -> Change:
    members = draw.members()
    return [("SADD", draw.key, *members)], lambda old, _: old | set(members)


def _pop_member(draw: Draw) -> Change:
    return [("SPOP", draw.key)], lambda old, replies: old - {replies[0]} or None


# Hashes. The workload sets the TTLs of fields.


def _set_fields(draw: Draw) -> Change:
    fields = {field: draw.text() for field in draw.members()}
    return [("HSET", draw.key, *_flat(fields))], lambda old, _: old | fields


def _set_fields_conditionally(draw: Draw) -> Change:
    """Create a hash with NX, or update a hash with XX. Either way, existing fields keep their TTLs."""
    fields = {field: draw.text() for field in draw.members()}
    condition = draw.random.choice(["NX", "XX"])
    command = ("HSETEX", draw.key, condition, "KEEPTTL", "FIELDS", len(fields), *_flat(fields))
    return [command], lambda old, _: old | fields if bool(old) == (condition == "XX") else old or None


def _delete_field(draw: Draw) -> Change:
    field = draw.members()[0]
    return [("HDEL", draw.key, field)], lambda old, _: _without(old, [field]) or None


# JSON documents. The model is the text of an object of arrays, so that order and number types count.


def _json_text(document: Any) -> bytes:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode()


def _merge_json(draw: Draw) -> Change:
    patch = {
        name.decode(): [draw.random.choice([1, 0.5]), draw.text().decode("latin-1")]
        for name in draw.members()
    }
    return [("JSON.MERGE", draw.key, "$", json.dumps(patch))], lambda old, _: _json_text(
        json.loads(old) | patch
    )


def _edit_json(draw: Draw) -> Change:
    document = json.loads(draw.value or "{}")
    if not document:
        return _merge_json(draw)
    name = draw.random.choice(list(document))
    path, array = f"$['{name}']", document[name]
    command, changed = draw.random.choice(
        [
            (("JSON.NUMINCRBY", draw.key, f"{path}[0]", 2), document | {name: [array[0] + 2, *array[1:]]}),
            (("JSON.ARRAPPEND", draw.key, path, "null"), document | {name: [*array, None]}),
            (("JSON.SET", draw.key, path, "[7]", "FPHA", "FP16"), document | {name: [7.0]}),
            (("JSON.DEL", draw.key, path), _without(document, [name])),
        ]
    )
    return [command], lambda old, _: _json_text(changed) if changed else None


# Sorted sets and geospatial indexes.


def _add_scores(draw: Draw) -> Change:
    choices = [float("inf"), draw.random.uniform(-1e9, 1e9), draw.random.random(), 7.0]
    scores = {member: draw.random.choice(choices) for member in draw.members()}
    words = [word for member, score in scores.items() for word in (score, member)]
    return [("ZADD", draw.key, *words)], lambda old, _: old | scores


def _increment_score(draw: Draw) -> Change:
    member, step = draw.members()[0], draw.random.random()
    return [("ZINCRBY", draw.key, step, member)], lambda old, _: old | {member: old.get(member, 0) + step}


def _pop_lowest(draw: Draw) -> Change:
    def apply(old: dict[bytes, float], _: list[Any]) -> Any:
        return _without(old, sorted(old, key=lambda member: (old[member], member))[:1]) or None

    return [("ZPOPMIN", draw.key)], apply


def _count_sources(draw: Draw) -> Change:
    weight = draw.random.random()
    commands: list[Command] = [
        ("ZUNIONSTORE", draw.key, 1, draw.key, "WEIGHTS", weight, "AGGREGATE", "COUNT")
    ]
    return commands, lambda old, _: dict.fromkeys(old, weight) or None


def _keep_places(draw: Draw) -> Change:
    """Keep the places in a rectangle. The model records the members that the master kept."""
    search = ("GEOSEARCHSTORE", draw.key, draw.key, "BYPOLYGON", 4, -80, -70, 80, -70, 80, 70, -80, 70)
    commands: list[Command] = [search, ("ZRANGE", draw.key, 0, -1)]
    return commands, lambda old, replies: {member: old[member] for member in replies[1]} or None


def _add_place(draw: Draw) -> Change:
    member, place = draw.members()[0], (draw.random.uniform(-170, 170), draw.random.uniform(-80, 80))
    commands: list[Command] = [("GEOADD", draw.key, *place, member), ("ZSCORE", draw.key, member)]
    return commands, lambda old, replies: old | {member: float(replies[1])}


def _scores(flat: list[bytes]) -> dict[bytes, float]:
    return {member: float(score) for member, score in pairs(flat).items()}


# Streams. A pending entry maps an ID to its consumer and its delivery count. "iids" is the
# limit and the number of idempotent IDs.

EMPTY_STREAM = {"entries": {}, "last": NO_ID, "added": 0, "deleted": NO_ID, "groups": {}, "iids": (100, 0)}


def _id_order(entry_id: bytes) -> list[int]:
    return [int(part) for part in entry_id.split(b"-")]


def _with_group(stream: dict[str, Any], name: bytes, **changes: Any) -> dict[str, Any]:
    return stream | {"groups": stream["groups"] | {name: stream["groups"].get(name, {}) | changes}}


def _add_entries(draw: Draw) -> Change:
    bodies = [[b"field", draw.text()] for _ in draw.members()[: LARGE_COUNT // 4]]

    def apply(old: dict[str, Any], ids: list[bytes]) -> Any:
        entries = old["entries"] | dict(zip(ids, bodies, strict=True))
        return old | {"entries": entries, "last": ids[-1], "added": old["added"] + len(ids)}

    return [("XADD", draw.key, "*", *body) for body in bodies], apply


def _remove_entries(draw: Draw) -> Change:
    if not draw.value or not draw.value["entries"]:
        return _add_entries(draw)
    ids = list(draw.value["entries"])
    if draw.random.random() < 0.5:
        trimmed = _without(draw.value["entries"], ids[:-3])
        return [("XTRIM", draw.key, "MAXLEN", 3)], lambda old, _: old | {"entries": trimmed}
    gone = draw.random.choice(ids)
    deleted = max(gone, draw.value["deleted"], key=_id_order)
    changes = {"entries": _without(draw.value["entries"], [gone]), "deleted": deleted}
    return [("XDEL", draw.key, gone)], lambda old, _: old | changes


def _consume(draw: Draw) -> Change:
    """Create a group, or let a consumer read, acknowledge or claim entries."""
    if not draw.value:
        return _add_entries(draw)
    name, consumer = draw.random.choice([b"g1", b"g1", b"g2"]), draw.random.choice([b"c1", b"c2"])
    commands: list[Command] = []
    group = draw.value["groups"].get(name)
    if group is None:
        commands.append(("XGROUP", "CREATE", draw.key, name, 0))
        group = {"last": NO_ID, "consumers": frozenset(), "pending": {}}
    pending, entries = group["pending"], draw.value["entries"]
    changes = {"consumers": group["consumers"] | {consumer}}
    chosen = draw.random.choice([None, *pending][:3])
    if chosen is None:
        new = [one for one in entries if _id_order(one) > _id_order(group["last"])][:3]
        commands.append(("XREADGROUP", "GROUP", name, consumer, "COUNT", 3, "STREAMS", draw.key, ">"))
        changes |= {"last": [group["last"], *new][-1], "pending": pending | dict.fromkeys(new, (consumer, 1))}
    elif chosen in entries and draw.random.random() < 0.6:
        commands.append(("XCLAIM", draw.key, name, consumer, 0, chosen))
        changes |= {"pending": pending | {chosen: (consumer, pending[chosen][1] + 1)}}
    else:
        commands.append(("XACK", draw.key, name, chosen))
        changes = {"pending": _without(pending, [chosen])}
    return commands, lambda old, _: _with_group(old, name, **group | changes)


def _add_idempotently(draw: Draw) -> Change:
    if not draw.value:
        return _add_entries(draw)
    limit, body = draw.random.choice([2, 2, 3]), [b"field", draw.random.randbytes(8)]
    identity = draw.random.choice([("IDMP", "producer", body[1]), ("IDMPAUTO", "producer")])
    add = ("XADD", draw.key, *identity, "*", *body)

    def apply(old: dict[str, Any], replies: list[Any]) -> Any:
        assert replies[1] == replies[2]
        count = min(limit, 1 + (old["iids"][1] if old["iids"][0] == limit else 0))
        added = {
            "entries": old["entries"] | {replies[1]: body},
            "last": replies[1],
            "added": old["added"] + 1,
        }
        return old | added | {"iids": (limit, count)}

    return [("XCFGSET", draw.key, "IDMP-DURATION", 86_400, "IDMP-MAXSIZE", limit), add, add], apply


def _settle_pending(draw: Draw) -> Change:
    """Release a pending entry, or delete the entry and its references."""
    groups = draw.value["groups"] if draw.value else {}
    candidates = [(name, one) for name in sorted(groups) for one in groups[name]["pending"]]
    if not candidates:
        return _consume(draw)
    name, chosen = draw.random.choice(candidates)
    exists = chosen in draw.value["entries"]
    if exists and draw.random.random() < 0.5:
        pending = groups[name]["pending"] | {chosen: (b"", groups[name]["pending"][chosen][1])}
        release = ("XNACK", draw.key, name, "FAIL", "IDS", 1, chosen)
        return [release], lambda old, _: _with_group(old, name, pending=pending)
    changes = {
        "entries": _without(draw.value["entries"], [chosen]),
        "deleted": max(chosen if exists else NO_ID, draw.value["deleted"], key=_id_order),
        "groups": {key: one | {"pending": _without(one["pending"], [chosen])} for key, one in groups.items()},
    }
    head = draw.random.choice([("XDELEX", draw.key), ("XACKDEL", draw.key, name)])
    return [(*head, "DELREF", "IDS", 1, chosen)], lambda old, _: old | changes


def _trim_references(draw: Draw) -> Change:
    """Trim every entry with DELREF, or with ACKED the entries that all groups have acknowledged."""
    if not draw.value:
        return _add_entries(draw)
    groups, policy = draw.value["groups"], draw.random.choice(["ACKED", "ACKED", "DELREF"])

    def is_needed(one: bytes) -> bool:
        return any(
            one in group["pending"] or _id_order(one) > _id_order(group["last"]) for group in groups.values()
        )

    gone = [one for one in draw.value["entries"] if policy == "DELREF" or not is_needed(one)]
    changes = {
        "entries": _without(draw.value["entries"], gone),
        "groups": {name: one | {"pending": _without(one["pending"], gone)} for name, one in groups.items()},
    }
    return [("XTRIM", draw.key, "MAXLEN", 0, policy)], lambda old, _: old | changes


def _read_and_claim(draw: Draw) -> Change:
    """Deliver a group's pending and new entries to one consumer with XREADGROUP CLAIM."""
    group = draw.value["groups"].get(b"g1") if draw.value else None
    if group is None or not group["pending"].keys() <= draw.value["entries"].keys():
        return _consume(draw)
    new = [one for one in draw.value["entries"] if _id_order(one) > _id_order(group["last"])]
    claimed = {one: (b"c1", count + 1) for one, (_, count) in group["pending"].items()}
    changes = {
        "last": [group["last"], *new][-1],
        "consumers": group["consumers"] | {b"c1"},
        "pending": claimed | dict.fromkeys(new, (b"c1", 1)),
    }
    command = ("XREADGROUP", "GROUP", "g1", "c1", "CLAIM", 0, "STREAMS", draw.key, ">")
    return [command], lambda old, _: _with_group(old, b"g1", **changes)


def _stream(reply: Any) -> Any:
    if not isinstance(reply, list):
        return reply  # The key expired after TYPE, which PEXPIRETIME then confirms.
    info = pairs(reply)
    groups = {
        group[b"name"]: {
            "last": group[b"last-delivered-id"],
            "consumers": frozenset(pairs(consumer)[b"name"] for consumer in group[b"consumers"]),
            "pending": {entry_id: (owner, count) for entry_id, owner, _, count in group[b"pending"]},
        }
        for group in map(pairs, info[b"groups"])
    }
    return {
        "entries": dict(info[b"entries"]),
        "last": info[b"last-generated-id"],
        "added": info[b"entries-added"],
        "deleted": info[b"max-deleted-entry-id"],
        "groups": groups,
        "iids": (info[b"idmp-maxsize"], info[b"iids-tracked"]),
    }


def _read_stream(key: bytes) -> Reader:
    (reply,) = yield [("XINFO", "STREAM", key, "FULL", "COUNT", 0)]
    return _stream(reply)


# Arrays. The model is the cursor and the values by index.


def _set_elements(draw: Draw) -> Change:
    stride = draw.random.choice([1, 1 << 50])
    elements = {int(name.lstrip(b"m")) * stride: draw.text() for name in draw.members()}
    return [("ARMSET", draw.key, *_flat(elements))], lambda old, _: (old[0], old[1] | elements)


def _insert_element(draw: Draw) -> Change:
    text = draw.text()
    return [("ARINSERT", draw.key, text)], lambda old, _: (old[0] + 1, old[1] | {old[0]: text})


def _restart_ring(draw: Draw) -> Change:
    text = draw.text()
    commands: list[Command] = [("ARSET", draw.key, 0, ""), ("ARSEEK", draw.key, 0)]
    return [*commands, ("ARRING", draw.key, 1 << 62, text)], lambda old, _: (1, old[1] | {0: text})


def _delete_elements(draw: Draw) -> Change:
    first = draw.random.randrange(6)

    def apply(old: Any, _: list[Any]) -> Any:
        left = _without(old[1], [first, first + 1])
        return (old[0], left) if left else None

    return [(draw.random.choice(["ARDEL", "ARDELRANGE"]), draw.key, first, first + 1)], apply


def _read_array(key: bytes) -> Reader:
    cursor, elements = yield [("ARNEXT", key), ("ARSCAN", key, 0, 2**64 - 2)]
    return cursor, dict(elements)


# Autocomplete dictionaries. The model maps each string to its payload.


def _add_suggestion(draw: Draw) -> Change:
    string, payload = b"s%d" % draw.random.randrange(12), b"p%d" % draw.random.randrange(1000)
    return [("FT.SUGADD", draw.key, string, 1, "PAYLOAD", payload)], lambda old, _: old | {string: payload}


def _read_suggestions(key: bytes) -> Reader:
    (found,) = yield [("FT.SUGGET", key, "", "WITHPAYLOADS", "MAX", 100)]
    return dict(zip(found[::2], found[1::2], strict=True))


# Bloom filters. The model is the item count and the items. The error rate rules out false positives.

BLOOM_ITEMS = range(12)


def _add_items(draw: Draw) -> Change:
    items = frozenset(draw.random.sample(BLOOM_ITEMS, 3))
    sizing = ("CAPACITY", 10_000 if draw.is_large else 5, "ERROR", 1e-12)
    command = ("BF.INSERT", draw.key, *sizing, "ITEMS", *sorted(items))
    return [command], lambda old, _: (len(old[1] | items), old[1] | items)


def _read_bloom_filter(key: bytes) -> Reader:
    count, answers = yield [("BF.CARD", key), ("BF.MEXISTS", key, *BLOOM_ITEMS)]
    return count, frozenset(item for item in BLOOM_ITEMS if answers[item])


# Vector sets. The model maps each name to its attributes and its rounded vector, which Q8 preserves.

LARGE_VECTOR_COUNT = 40


def _add_vectors(draw: Draw) -> Change:
    added = {
        name: (b'{"n":%d}' % draw.random.randrange(9), tuple(draw.random.sample(range(-9, 10), 3)))
        for name in draw.members()[:LARGE_VECTOR_COUNT]
    }
    commands: list[Command] = [
        ("VADD", draw.key, "VALUES", 3, *vector, name, "SETATTR", attributes)
        for name, (attributes, vector) in added.items()
    ]
    return commands, lambda old, _: old | added


def _remove_vector(draw: Draw) -> Change:
    name = draw.members()[0]
    return [("VREM", draw.key, name)], lambda old, _: _without(old, [name]) or None


def _read_vector_set(key: bytes) -> Reader:
    (names,) = yield [("VRANGE", key, "-", "+")]
    replies = yield [(command, key, name) for name in names for command in ("VGETATTR", "VEMB")]
    vectors = [tuple(round(float(number)) for number in vector or ()) for vector in replies[1::2]]
    return dict(zip(names, zip(replies[::2], vectors, strict=True), strict=True))


@dataclass(frozen=True, slots=True)
class DataType:
    """One row of the registry."""

    type: str
    """The reply of TYPE."""
    empty: Any
    """The old value that an operation sees if the key does not exist."""
    read: Callable[[bytes], Reader]
    operations: tuple[Callable[[Draw], Change], ...]
    """The first operation creates the key. An operation that computes None deletes the key."""


_read_string = one_command("GET", convert=lambda reply: reply)
_read_scores = one_command("ZRANGE", 0, -1, "WITHSCORES", convert=_scores)

DATA_TYPES = {
    "string": DataType(
        "string",
        b"",
        _read_string,
        (_append, _set, _set_range, _set_conditionally, _set_by_digest, _delete_conditionally),
    ),
    "counter": DataType("string", b"", _read_string, (_increment, _increment_within_bounds)),
    "bitmap": DataType("string", b"", _read_string, (_set_bit, _set_bit, _combine_bits)),
    "hyperloglog": DataType("string", b"", _read_string, (_count_distinct,)),
    "list": DataType("list", (), one_command("LRANGE", 0, -1, convert=tuple), (_push, _pop, _rotate)),
    "set": DataType(
        "set", frozenset(), one_command("SMEMBERS", convert=frozenset), (_add_members, _pop_member)
    ),
    "hash": DataType(
        "hash",
        {},
        one_command("HGETALL", convert=pairs),
        (_set_fields, _set_fields_conditionally, _delete_field),
    ),
    "json": DataType(
        "ReJSON-RL", b"{}", one_command("JSON.GET", convert=lambda reply: reply), (_merge_json, _edit_json)
    ),
    "zset": DataType("zset", {}, _read_scores, (_add_scores, _increment_score, _pop_lowest, _count_sources)),
    "array": DataType(
        "array", (0, {}), _read_array, (_set_elements, _insert_element, _restart_ring, _delete_elements)
    ),
    "bloom": DataType("MBbloom--", (0, frozenset()), _read_bloom_filter, (_add_items,)),
    "suggestions": DataType("trietype0", {}, _read_suggestions, (_add_suggestion,)),
    "vectors": DataType("vectorset", {}, _read_vector_set, (_add_vectors, _add_vectors, _remove_vector)),
    "geo": DataType("zset", {}, _read_scores, (_add_place, _add_place, _keep_places)),
    "stream": DataType(
        "stream",
        EMPTY_STREAM,
        _read_stream,
        (
            _add_entries,
            _remove_entries,
            _consume,
            _consume,
            _add_idempotently,
            _settle_pending,
            _trim_references,
            _read_and_claim,
        ),
    ),
}
