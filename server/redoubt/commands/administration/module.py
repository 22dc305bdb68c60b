"""MODULE: lists the built-in modules. Redoubt cannot load or unload Redis modules.

The subcommands other than LIST fail as in Redis with `enable-module-command no`. If that directive allows
MODULE, they say that loading is unsupported.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.built_in_modules import modules_reply
from redoubt.command_table.declare import ADMIN, NO_ASYNC_LOADING, NOSCRIPT, SERVER, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER
from redoubt.commands.connections.connection import is_permitted
from redoubt.resp.replies import ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

NOT_ALLOWED: Final = ErrorReply(
    b'ERR MODULE command not allowed. If the enable-module-command option is set to "local", you can run it '
    b"from a local connection, otherwise you need to set this option in the configuration file, and then "
    b"restart the server."
)
UNSUPPORTED: Final = ErrorReply(b"ERR Redoubt cannot load or unload modules")
LOAD_FLAGS: Final = ADMIN | NOSCRIPT | NO_ASYNC_LOADING

container("MODULE", group=SERVER, since="4.0.0", summary="Inspect the built-in modules.")


@command(
    "MODULE LIST",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(1)",
    summary="List the built-in modules.",
    tips=ANY_ORDER,
)
def module_list(ctx: Session, argv: list[bytes]) -> Reply:
    return modules_reply()


@command(
    "MODULE LOAD",
    "path:string [arg [arg ...]]",
    group=SERVER,
    flags=LOAD_FLAGS,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(1)",
    summary="Return an error. Redoubt cannot load or unload modules.",
)
def module_load(ctx: Session, argv: list[bytes]) -> Reply:
    return _refusal(ctx)


@command(
    "MODULE LOADEX",
    "path:string [CONFIG (name value)...] [ARGS args...]",
    group=SERVER,
    flags=LOAD_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    summary="Return an error. Redoubt cannot load or unload modules.",
)
def module_loadex(ctx: Session, argv: list[bytes]) -> Reply:
    return _refusal(ctx)


@command(
    "MODULE UNLOAD",
    "name",
    group=SERVER,
    flags=LOAD_FLAGS,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(1)",
    summary="Return an error. Redoubt cannot load or unload modules.",
)
def module_unload(ctx: Session, argv: list[bytes]) -> Reply:
    return _refusal(ctx)


def _refusal(ctx: Session) -> ErrorReply:
    return UNSUPPORTED if is_permitted(ctx, ctx.state.config.enable_module_command) else NOT_ALLOWED
