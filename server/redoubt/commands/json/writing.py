"""The JSON commands that set, merge, delete or clear values of any type.

A write can create a key at the root, or the last member of a path. A write never creates a parent.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_MODULE
from redoubt.command_table.declare import ROWS, WRITE
from redoubt.commands.json.access import (
    GROWS,
    PER_BYTE,
    PER_MATCH,
    as_document,
    json_command,
    limit_arguments,
    no_such_path,
    path_argument,
    rejection,
    value_argument,
    wrong_count,
)
from redoubt.commands.json.edit import CHANGE_COST, Edit, Outcome, store
from redoubt.commands.json.memory import require_multiplied, require_temporary
from redoubt.commands.json.propagation import DELETES_EMPTY_ROOT_SINCE
from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json import nodes
from redoubt.data.json.formatting import FLOAT_TYPES, with_float_arrays
from redoubt.data.json.query import Path
from redoubt.data.json.tree import OBJECT, Node
from redoubt.resp.replies import OK, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# In the steps of a path: merging a member or an object, and the surcharge for a member of a large object.
MEMBER_COST: Final = 2
OBJECT_COST: Final = 6
TREE_MEMBER_COST: Final = 24
EMPTY_VALUES: Final = {b"object": b"{}", b"array": b"[]", b"integer": b"0", b"number": b"0"}


@json_command(
    "SET",
    "key path value [NX | XX] [FPHA <FP16 | BF16 | FP32 | FP64>]",
    GROWS,
    PER_BYTE,
    "Store a JSON document, or set the values at a path.",
)
def json_set(ctx: Session, argv: list[bytes]) -> Reply:
    key, text = argv[1], argv[3]
    value = value_argument(ctx, text)
    if len(argv) == 4 and (argv[2] == b"$" or argv[2] == b".") and isinstance(value, bytes):
        as_document(ctx.db.lookup(key, ctx.now_ms))
        store(ctx, key, value, b"json.set")
        return OK
    ctx.db.note_slow_change()
    condition, float_type = _set_options(argv)
    if float_type:
        try:
            require_temporary(ctx, nodes.SCALAR_EXPANSION * len(text))
            text = with_float_arrays(text, float_type, partial(require_temporary, ctx))
        except JsonError as error:
            raise rejection(error.located(text)) from None
        value = value_argument(ctx, text)
    edit = Edit(ctx, key)
    if not _put(edit, path_argument(argv, 2), value, text, condition):
        return None
    # Servers before Redis 8.8 lack FPHA.
    edit.commit(b"json.set", [b"JSON.SET", key, argv[2], text] if float_type else argv)
    return OK


# As for JSON.GET, only the calls that leave the fast path are timed.
ROWS[b"json.set"].is_timed = False


@json_command(
    "MSET",
    "key path value [key path value ...]",
    GROWS,
    PER_BYTE,
    "Set values in several documents atomically.",
)
def json_mset(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) % 3 != 1:
        raise wrong_count(argv)
    edits = {key: Edit(ctx, key) for key in argv[1::3]}
    propagated = argv[:1]
    cost = 0
    for at in range(1, len(argv), 3):
        edit, path, text = edits[argv[at]], path_argument(argv, at + 1), argv[at + 2]
        edit.cost = cost
        # A Redis master skips a path that it cannot create, and propagates the whole command.
        if not _put(edit, path, value_argument(ctx, text), text, b"") and not ctx.is_master_link:
            raise no_such_path(path)
        cost = edit.cost
        for command in edit.portable_commands([b"JSON.SET", *argv[at : at + 3]]):
            propagated += command[1:]
    require_multiplied(ctx, sum([max(edit.multiplied_bytes(), 0) for edit in edits.values()]))
    changes = ctx.db.changes
    for edit in edits.values():
        edit.commit(b"json.mset", None)
    if ctx.db.changes != changes:
        ctx.rewrite(propagated)
    return OK


@json_command("MERGE", "key path value", GROWS, PER_BYTE, "Apply a JSON merge patch to the values at a path.")
def json_merge(ctx: Session, argv: list[bytes]) -> Reply:
    edit, path, patch = Edit(ctx, argv[1]), path_argument(argv, 2), value_argument(ctx, argv[3])
    if edit.root is not None and (locations := edit.locations(path.steps)):
        if len(locations) == 1:
            edit.apply(locations, partial(_merge_once, edit, patch), argv[3])
        else:
            member_count = argv[3].count(b":")
            object_count = min(argv[3].count(b"{"), member_count)
            edit.charge(len(locations) * (MEMBER_COST * member_count + OBJECT_COST * object_count))
            edit.apply(locations, partial(_merge, edit, patch, TREE_MEMBER_COST * member_count), argv[3])
    elif not _put(edit, path, patch, argv[3], b""):
        return None
    edit.commit(b"json.merge", argv)
    return OK


@json_command("FORGET", "key [path]", WRITE, PER_MATCH, "Delete the values at a path, like JSON.DEL.")
@json_command("DEL", "key [path]", WRITE, PER_MATCH, "Delete the values at a path, and an emptied document.")
def json_del(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 3)
    edit, path = Edit(ctx, argv[1]), path_argument(argv, 2)
    if edit.root is None:
        return 0
    if not path.steps:
        _delete_key(ctx, argv[1])
        return 1
    locations = edit.locations(path.steps, is_outermost=True)
    positions: dict[tuple[int, ...], list[int]] = {}
    for location in reversed(locations):
        positions.setdefault(tuple(location[:-1]), []).append(location[-1])
    parents = sorted(positions)
    pending = [positions[parent] for parent in parents]
    edit.apply([list(parent) for parent in parents], partial(_remove, edit, pending))
    if locations and edit.root in (b"{}", b"[]") and ctx.semantics_version >= DELETES_EMPTY_ROOT_SINCE:
        _delete_key(ctx, argv[1])
        ctx.rewrite([b"JSON.DEL", argv[1], b"$"])
    else:
        edit.commit(b"json.del", argv)
    return len(locations)


@json_command("CLEAR", "key [path]", WRITE, PER_MATCH, "Empty the containers and zero the numbers at a path.")
def json_clear(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 3)
    edit = Edit(ctx, argv[1])
    results = edit.apply(edit.locations(path_argument(argv, 2).steps, is_outermost=True), _clear)
    edit.commit(b"json.clear", argv)
    return results.count(1)


def _delete_key(ctx: Session, key: bytes) -> None:
    ctx.db.delete(key)
    ctx.notify(EVENT_MODULE, b"json.del", key)


def _set_options(argv: list[bytes]) -> tuple[bytes, bytes]:
    """Return the condition and the FPHA type. Each is empty if absent."""
    condition = float_type = b""
    words = [word.upper() for word in argv[:3:-1]]
    while words:
        option = words.pop()
        if option in (b"NX", b"XX") and not condition:
            condition = option
        elif option != b"FPHA":
            raise rejection("syntax error")
        elif not words:
            raise wrong_count(argv)
        elif (float_type := words.pop()) not in FLOAT_TYPES:
            raise rejection("invalid FPHA type")
    return condition, float_type


def _put(edit: Edit, path: Path, value: Node, text: bytes, condition: bytes) -> bool:
    """Replace the matches of a path, or else create its last member. Return whether anything was set."""
    locations = [] if edit.root is None else edit.locations(path.steps, is_outermost=True)
    if condition == (b"NX" if locations else b"XX"):
        return False
    if not path.steps:
        edit.set_root(value)
    elif locations:
        edit.apply(locations, lambda old: (value, None), text)
    elif edit.root is None:
        raise rejection("new objects must be created at the root")
    elif not path.is_static():
        raise rejection("wrong static path")
    elif isinstance(name := path.steps[-1].selectors[0], bytes):
        return 1 in edit.apply(
            edit.locations(path.steps[:-1]), partial(_add, name, value), b"{%b:%b}" % (name, text)
        )
    else:
        raise rejection("array index out of range")
    return True


def _add(name: bytes, value: Node, parent: Node) -> Outcome:
    return (nodes.with_member(parent, name, value), 1) if nodes.first_byte(parent) == OBJECT else (None, 0)


def _merge(edit: Edit, patch: Node, tree_cost: int, old: Node) -> Outcome:
    if not isinstance(old, bytes) or not isinstance(patch, bytes):
        edit.charge(tree_cost)
    return nodes.merged(old, patch), None


def _merge_once(edit: Edit, patch: Node, old: Node) -> Outcome:
    """Charge the real work, because an estimate would also count the arrays and strings of a large patch."""
    return nodes.merged(old, patch, partial(_charge_members, edit)), None


def _charge_members(edit: Edit, count: int, is_in_tree: bool) -> None:
    edit.charge(OBJECT_COST + count * (MEMBER_COST + (TREE_MEMBER_COST if is_in_tree else 0)))


def _remove(edit: Edit, pending: list[list[int]], parent: Node) -> Outcome:
    """`pending` has the positions in each remaining parent. `Edit.apply` starts with the last parent."""
    positions = pending.pop()
    edit.expect_copies(len(positions) - 1, parent)
    if not isinstance(parent, bytes) and nodes.first_byte(parent) == OBJECT:
        edit.charge(CHANGE_COST * len(positions))
    return nodes.without_all(parent, positions), None


def _clear(value: Node) -> Outcome:
    empty = EMPTY_VALUES.get(nodes.json_type(value))
    return (None, 0) if empty is None or value == empty else (empty, 1)
