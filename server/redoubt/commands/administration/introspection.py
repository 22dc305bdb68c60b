"""COMMAND and its subcommands, generated from the command table.

All replies derive from the declarations. Usage lines do not name choices and blocks, so COMMAND DOCS builds
their names from their parts.

Reference: https://redis.io/docs/latest/commands/command/ and the pages of its subcommands.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.built_in_modules import module_of
from redoubt.command_table.call_keys import key_references
from redoubt.command_table.declare import (
    CONNECTION,
    CONTAINERS,
    FLAG_NAMES,
    LOADING,
    NO_MANDATORY_KEYS,
    NOT_KEY,
    ROWS,
    SERVER,
    STALE,
    KeySpec,
    Row,
    command,
    find,
    keys_of,
    make_container,
)
from redoubt.command_table.documentation import ENCODED_REPLIES
from redoubt.command_table.keyspecs import KEY_FLAG_NAMES
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER
from redoubt.command_table.usage import BLOCK, ONEOF, Argument
from redoubt.commands.arguments import Arguments
from redoubt.data.algorithms.glob import Glob
from redoubt.resp.replies import (
    CommandError,
    Encoded,
    ErrorReply,
    MapReply,
    Reply,
    SetReply,
    SimpleString,
    encoded,
)

if TYPE_CHECKING:
    from redoubt.state.server import Session

SUBCOMMAND: Final = LOADING | STALE
# The limit for one COMMAND INFO call: about 20 times the number of commands.
NAMES_MAX: Final = 10_000
CATEGORY: Final = (CONNECTION,)
INFO: Final = "info"
DOCS: Final = "docs"


def find_row(name: bytes) -> Row | None:
    """Look up a row by its COMMAND name, such as get or config|get."""
    parent, _, subcommand = name.lower().partition(b"|")
    if not subcommand:
        return ROWS.get(parent)
    container = CONTAINERS.get(parent)
    return container.subcommands.get(subcommand) if container else None


def subcommands(row: Row) -> list[Row]:
    """Return the rows of a container's subcommands."""
    container = CONTAINERS.get(row.name.encode())
    return list(container.subcommands.values()) if container else []


def _cached(subcommand: str, resp: int, row: Row | None) -> Encoded:
    """Return the reply of COMMAND INFO or COMMAND DOCS for one command, or for all if `row` is None."""
    key = (subcommand, resp, "" if row is None else row.name)
    reply = ENCODED_REPLIES.get(key)
    if reply is None:
        reply = _encode_all(subcommand, resp) if row is None else _encode_one(subcommand, resp, row)
        ENCODED_REPLIES[key] = reply
    return reply


def _encode_all(subcommand: str, resp: int) -> Encoded:
    """Encode one command at a time, because the objects for the whole reply would take megabytes."""
    if subcommand == INFO:
        return Encoded(encoded([_encode_one(INFO, resp, row) for row in ROWS.values()], resp))
    by_name = MapReply([(row.name.encode(), _encode_one(DOCS, resp, row)) for row in ROWS.values()])
    return Encoded(encoded(by_name, resp))


def _encode_one(subcommand: str, resp: int, row: Row) -> Encoded:
    return Encoded(encoded(info_reply(row) if subcommand == INFO else docs_reply(row), resp))


# COMMAND and COMMAND INFO.


@command(
    "COMMAND",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(N) for N commands",
    arity=-1,
    categories=CATEGORY,
    summary="Return the arity, flags and key positions of all commands.",
    tips=ANY_ORDER,
)
def describe_all(ctx: Session, argv: list[bytes]) -> Reply:
    return _cached(INFO, ctx.resp, None)


make_container("COMMAND", CATEGORY)


@command(
    "COMMAND INFO",
    "[command-name [command-name ...]]",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(N) for N names",
    categories=CATEGORY,
    tips=ANY_ORDER,
    summary="Return the arity, flags and key positions of the named commands, or of all commands.",
)
def command_info(ctx: Session, argv: list[bytes]) -> Reply:
    """Return null for each unknown name."""
    if len(argv) == 2:
        return describe_all(ctx, argv)
    if len(argv) > NAMES_MAX:
        raise CommandError(b"ERR too many command names, the maximum is %d per call" % NAMES_MAX)
    rows = [find_row(name) for name in argv[2:]]
    return [_cached(INFO, ctx.resp, row) if row else None for row in rows]


def info_reply(row: Row) -> list[Reply]:
    """Build the ten-element COMMAND INFO reply for one command."""
    # redis-py's cluster client cannot send FT.HYBRID without a key position. Every node can answer.
    is_routed_by_index = row.name == "ft.hybrid"
    return [
        row.name.encode(),
        row.arity,
        SetReply([SimpleString(name.encode()) for bit, name in FLAG_NAMES.items() if row.flags & bit]),
        1 if is_routed_by_index else row.first_key,
        1 if is_routed_by_index else row.last_key,
        1 if is_routed_by_index else row.step,
        SetReply([SimpleString(b"@" + name.encode()) for name in row.categories]),
        SetReply([tip.encode() for tip in row.tips]),
        SetReply([_key_spec(spec) for spec in row.key_specs]),
        [info_reply(nested) for nested in subcommands(row)],
    ]


def _key_spec(spec: KeySpec) -> MapReply:
    if spec.keyword:
        begin = [(b"type", b"keyword")]
        begin_spec = MapReply([(b"keyword", spec.keyword.encode()), (b"startfrom", spec.start_from)])
    else:
        begin = [(b"type", b"index")]
        begin_spec = MapReply([(b"index", spec.index)])
    if spec.is_unknown:
        begin = find_keys = [(b"type", b"unknown")]
        begin_spec = find_spec = MapReply([])
    elif spec.is_counted:
        find_keys = [(b"type", b"keynum")]
        find_spec = MapReply([(b"keynumidx", 0), (b"firstkey", 1), (b"keystep", spec.step)])
    else:
        find_keys = [(b"type", b"range")]
        find_spec = MapReply([(b"lastkey", spec.last), (b"keystep", spec.step), (b"limit", spec.limit)])
    return MapReply(
        [
            (b"flags", SetReply(_key_flag_names(spec.flags))),
            (b"begin_search", MapReply([*begin, (b"spec", begin_spec)])),
            (b"find_keys", MapReply([*find_keys, (b"spec", find_spec)])),
        ]
    )


def _key_flag_names(key_flags: int) -> list[Reply]:
    return [SimpleString(name.encode()) for bit, name in KEY_FLAG_NAMES.items() if key_flags & bit]


# COMMAND DOCS.


@command(
    "COMMAND DOCS",
    "[command-name [command-name ...]]",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N names",
    categories=CATEGORY,
    tips=ANY_ORDER,
    summary="Return the documentation of the named commands, or of all commands.",
)
def command_docs(ctx: Session, argv: list[bytes]) -> Reply:
    """Skip unknown and repeated names."""
    if len(argv) == 2:
        return _cached(DOCS, ctx.resp, None)
    rows = [find_row(name) for name in dict.fromkeys(argv[2:])]
    return MapReply([(row.name.encode(), _cached(DOCS, ctx.resp, row)) for row in rows if row])


def docs_reply(row: Row) -> MapReply:
    """Build the COMMAND DOCS reply for one command."""
    docs = row.documentation
    pairs: list[tuple[Reply, Reply]] = [
        (b"summary", docs.summary.encode()),
        (b"since", docs.since.encode()),
        (b"group", docs.group.encode()),
        (b"complexity", docs.complexity.encode()),
    ]
    if module := module_of(row.name):
        pairs.append((b"module", module.encode()))
    if arguments := docs.arguments:
        pairs.append((b"arguments", [_argument(argument) for argument in arguments]))
    if nested := subcommands(row):
        pairs.append((b"subcommands", MapReply([(n.name.encode(), docs_reply(n)) for n in nested])))
    return MapReply(pairs)


def _argument(argument: Argument) -> MapReply:
    pairs: list[tuple[Reply, Reply]] = [
        (b"name", argument.name.encode()),
        (b"type", argument.kind.encode()),
    ]
    if argument.kind not in (ONEOF, BLOCK):
        pairs.append((b"display_text", argument.name.encode()))
    if argument.key_spec_index >= 0:
        pairs.append((b"key_spec_index", argument.key_spec_index))
    if argument.token:
        pairs.append((b"token", argument.token.encode()))
    flags = (
        (b"optional", argument.is_optional),
        (b"multiple", argument.is_multiple),
        (b"multiple_token", argument.is_multiple_token),
    )
    if flag_names := [SimpleString(name) for name, is_set in flags if is_set]:
        pairs.append((b"flags", SetReply(flag_names)))
    if argument.arguments:
        pairs.append((b"arguments", [_argument(nested) for nested in argument.arguments]))
    return MapReply(pairs)


# COMMAND COUNT and LIST.


@command(
    "COMMAND COUNT",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="2.8.13",
    complexity="O(1)",
    categories=CATEGORY,
    summary="Return the number of commands that the server supports.",
)
def command_count(ctx: Session, argv: list[bytes]) -> Reply:
    """Count the top-level commands, without subcommands."""
    return len(ROWS)


@command(
    "COMMAND LIST",
    "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N commands",
    categories=CATEGORY,
    summary="List command names, optionally filtered.",
    tips=ANY_ORDER,
)
def command_list(ctx: Session, argv: list[bytes]) -> Reply:
    """List command names, including subcommands such as config|get."""
    rows = [each for row in ROWS.values() for each in (row, *subcommands(row))]
    if len(argv) == 2:
        return [row.name.encode() for row in rows]
    arguments = Arguments(argv, 2)
    if not arguments.skip(b"FILTERBY") or arguments.left() != 2:
        raise arguments.syntax_error()
    kind, wanted = arguments.keyword(), arguments.word()
    if kind == b"PATTERN":
        pattern = Glob(wanted, ignores_case=True)
        return [row.name.encode() for row in rows if pattern.matches(row.name.encode())]
    if kind == b"ACLCAT":
        category = wanted.lower().decode("latin-1")
        return [row.name.encode() for row in rows if category in row.categories]
    if kind == b"MODULE":
        return [row.name.encode() for row in rows if wanted and module_of(row.name).encode() == wanted]
    raise arguments.syntax_error()


# COMMAND GETKEYS.


@command(
    "COMMAND GETKEYS",
    "command [arg [arg ...]]",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="2.8.13",
    arity=-3,
    complexity="O(N) for N arguments",
    categories=CATEGORY,
    summary="List the keys that a given command line accesses.",
)
def command_getkeys(ctx: Session, argv: list[bytes]) -> Reply:
    row = _row_with_keys(argv[2:])
    return list(_require_keys(row, keys_of(row, argv[2:])))


@command(
    "COMMAND GETKEYSANDFLAGS",
    "command [arg [arg ...]]",
    group=SERVER,
    flags=SUBCOMMAND,
    memory=Memory.BOUNDED,
    since="7.0.0",
    arity=-3,
    complexity="O(N) for N arguments",
    categories=CATEGORY,
    summary="List the keys that a given command line accesses, with the access flags of each key.",
)
def command_getkeysandflags(ctx: Session, argv: list[bytes]) -> Reply:
    row = _row_with_keys(argv[2:])
    return [
        [each.key, SetReply(_key_flag_names(each.flags))]
        for each in _require_keys(row, key_references(row, argv[2:]))
    ]


def _require_keys[Key](row: Row, keys: list[Key] | None) -> list[Key]:
    """Return `keys`. Raise CommandError if there are none and the command requires keys."""
    if not keys and not row.flags & NO_MANDATORY_KEYS:
        raise CommandError(b"ERR Invalid arguments specified for command")
    return keys or []


def _row_with_keys(call: list[bytes]) -> Row:
    """Return the row for a call. Raise CommandError if the call is invalid or takes no keys."""
    row = find(call)
    if isinstance(row, ErrorReply):
        if len(call) > 1 or call[0].lower() not in CONTAINERS:
            raise CommandError(b"ERR Invalid command specified")
        row = ROWS[call[0].lower()]
    if all(spec.flags & NOT_KEY for spec in row.key_specs):
        raise CommandError(b"ERR The command has no key arguments")
    if not row.argc_min <= len(call) <= row.argc_max:
        raise CommandError(b"ERR Invalid number of arguments specified for command")
    return row
