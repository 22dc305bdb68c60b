"""The REDOUBT commands of site replication. See docs/development/protocol-extensions.md.

Other sites send SITE-HELLO. An administrator sends the rest. `service.py` performs them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ADMIN, CLUSTER, LOADING, NO_MULTI, NOSCRIPT, STALE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import integer
from redoubt.resp.replies import OK, CommandError, Reply
from redoubt.sites.loader import running_service

if TYPE_CHECKING:
    from redoubt.sites.service import Sites
    from redoubt.state.server import Session

FLAGS: Final = ADMIN | NOSCRIPT | NO_MULTI | LOADING | STALE


@command(
    "REDOUBT SITE-HELLO",
    "hello",
    group=CLUSTER,
    flags=FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of shards",
    summary="Begin a link from another site (internal).",
)
def hello(ctx: Session, argv: list[bytes]) -> Reply:
    return _sites(ctx).hello(ctx, argv[2])


@command(
    "REDOUBT SITE-PROMOTE",
    "site-epoch",
    group=CLUSTER,
    flags=FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Make this site the primary without the old primary, which can lose its latest writes.",
)
def promote(ctx: Session, argv: list[bytes]) -> Reply:
    _sites(ctx).promote(integer(argv[2]))
    return OK


@command(
    "REDOUBT SITE-RESYNC",
    "",
    group=CLUSTER,
    flags=FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Let the primary site replace data that this master has refused to give up.",
)
def resync(ctx: Session, argv: list[bytes]) -> Reply:
    _sites(ctx).resync()
    return OK


@command(
    "REDOUBT SITE-LEAVE",
    "",
    group=CLUSTER,
    flags=FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Leave the group of sites, and keep the data.",
)
def leave(ctx: Session, argv: list[bytes]) -> Reply:
    _sites(ctx).leave()
    return OK


def _sites(ctx: Session) -> Sites:
    service = running_service(ctx.state)
    if service is None:
        raise CommandError(b"ERR This node belongs to no site. Set site-name")
    return service
