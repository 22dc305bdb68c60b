"""ACL subcommands that create, change, list and test users.

`redoubt.access` implements users and permissions. Users are not replicated, as in Redis, and last until the
process exits unless ACL SAVE or CONFIG REWRITE stores them. ACL LOG, SAVE and LOAD are in `acl_records`.

Reference: the ACL pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.check import denial
from redoubt.access.selector import Selector, every_row, has_spaces
from redoubt.access.users import DEFAULT
from redoubt.clients import users
from redoubt.command_table.declare import (
    ADMIN,
    LOADING,
    NOSCRIPT,
    SERVER,
    STALE,
    command,
    container,
    find,
    wrong_arity,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.command_table.type_catalog import acl_categories
from redoubt.commands.arguments import integer
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import OK, ErrorReply, MapReply, Reply, SetReply

if TYPE_CHECKING:
    from redoubt.state.server import Session

USER_FLAGS: Final = NOSCRIPT | LOADING | STALE
ADMIN_FLAGS: Final = ADMIN | USER_FLAGS
PASSWORD_BITS: Final = 256
PASSWORD_BITS_MAX: Final = 4096

container("ACL", group=SERVER, since="6.0.0", summary="Manage ACL users and their permissions.")


@command(
    "ACL SETUSER",
    "username [rule [rule ...]]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N rules",
    summary="Create or modify an ACL user. If a rule is invalid, no rule is applied.",
    tips=TO_ALL_NODES,
)
def acl_setuser(ctx: Session, argv: list[bytes]) -> Reply:
    if has_spaces(argv[2]):
        return ErrorReply(b"ERR Usernames can't contain spaces or null characters")
    ctx.require_growth(UNCHECKED_BYTES)  # Compiled patterns are hundreds of times as large as their text.
    users.set_user(ctx.state, argv[2], argv[3:])
    return OK


@command(
    "ACL DELUSER",
    "username [username ...]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N connections",
    summary="Delete ACL users and close their connections.",
    tips=TO_ALL_NODES,
)
def acl_deluser(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the number of users deleted."""
    if DEFAULT in argv[2:]:
        return ErrorReply(b"ERR The 'default' user cannot be removed")
    return sum([users.delete_user(ctx.state, name, ctx) for name in argv[2:]])


@command(
    "ACL GETUSER",
    "username",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N rules of the user",
    summary="Show the flags, password hashes and permissions of an ACL user.",
)
def acl_getuser(ctx: Session, argv: list[bytes]) -> Reply:
    user = ctx.state.users.by_name.get(argv[2])
    if user is None:
        return None
    others: list[Reply] = [MapReply(_permissions(selector)) for selector in user.others]
    uris: list[Reply] = list(user.certificates)
    certificates: list[tuple[Reply, Reply]] = [(b"certificates", uris)] if uris else []
    return MapReply(
        [
            (b"flags", SetReply(list(user.flags()))),
            (b"passwords", list(user.digests)),
            *_permissions(user.root),
            (b"selectors", others),
            *certificates,
        ]
    )


def _permissions(selector: Selector) -> list[tuple[Reply, Reply]]:
    return [
        (b"commands", selector.describe_commands()),
        (b"keys", selector.describe_keys()),
        (b"channels", selector.describe_channels()),
        *([] if selector.databases is None else [(b"databases", selector.describe_databases())]),
    ]


@command(
    "ACL LIST",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N users",
    summary="List all ACL users and their rules in ACL file format.",
)
def acl_list(ctx: Session, argv: list[bytes]) -> Reply:
    return list(ctx.state.users.lines())


@command(
    "ACL USERS",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N users",
    summary="List the names of all ACL users.",
)
def acl_users(ctx: Session, argv: list[bytes]) -> Reply:
    return list(ctx.state.users.names())


@command(
    "ACL WHOAMI",
    group=SERVER,
    flags=USER_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(1)",
    summary="Return the name of the ACL user of this connection.",
)
def acl_whoami(ctx: Session, argv: list[bytes]) -> Reply:
    return ctx.user.name


@command(
    "ACL CAT",
    "[category]",
    group=SERVER,
    flags=USER_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N commands",
    summary="List the ACL categories, or the commands in one category.",
)
def acl_cat(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    if len(argv) == 2:
        return [category.encode() for category in acl_categories()]
    category = argv[2].lower().decode("latin-1")
    if category not in acl_categories():
        return ErrorReply(b"ERR Unknown category '%s'" % argv[2][:128].split(b"\0")[0])
    return [row.name.encode() for row in every_row() if category in row.categories]


@command(
    "ACL GENPASS",
    "[bits:integer]",
    group=SERVER,
    flags=USER_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(1)",
    summary="Generate a random password in hexadecimal. The default length is 256 bits.",
)
def acl_genpass(ctx: Session, argv: list[bytes]) -> Reply:
    """Use the operating system's secure random source, not the server's generator."""
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    bits = integer(argv[2]) if len(argv) == 3 else PASSWORD_BITS
    if not 0 < bits <= PASSWORD_BITS_MAX:
        return ErrorReply(
            b"ERR ACL GENPASS argument must be the number of bits for the output password, a positive number "
            b"up to %d" % PASSWORD_BITS_MAX
        )
    digits = (bits + 3) // 4
    return ctx.state.process.secure_random_bytes((digits + 1) // 2).hex().encode()[:digits]


@command(
    "ACL DRYRUN",
    "username command [arg [arg ...]]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    summary="Check whether a user may run a command, without running the command.",
)
def acl_dryrun(ctx: Session, argv: list[bytes]) -> Reply:
    """Return OK or the reason for the denial."""
    user = ctx.state.users.by_name.get(argv[2])
    if user is None:
        return ErrorReply(b"ERR User '%s' not found" % argv[2])
    call = argv[3:]
    row = find(call)
    if isinstance(row, ErrorReply):
        return ErrorReply(b"ERR Command '%s' not found" % argv[3])
    if not row.argc_min <= len(call) <= row.argc_max:
        return wrong_arity(row)
    denied = denial(user, row, call, ctx.database)
    return OK if denied is None else denied.text(user, row, True)
