"""The commands of member authentication (`redoubt.access.member_trust`).

The operator sends `REDOUBT TRUST`. A member sends `REDOUBT CHALLENGE` before it logs in to another member.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.member_handshake import CLIENT_PORT, NONCE_LENGTH, Handshake
from redoubt.cluster.commands import managed  # noqa: F401 - declares the container REDOUBT
from redoubt.cluster.commands.inspection import cluster_of
from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    CLUSTER,
    FAST,
    LOADING,
    NO_AUTH,
    NOSCRIPT,
    STALE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR
from redoubt.resp.replies import OK, CommandError, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import Session

KEY_LENGTH_MIN: Final = 32
WORD_LENGTH_MAX: Final = 128
# These words appear in simple strings and in comma-separated lists.
_WORD: Final = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-./:*")


@command(
    "REDOUBT TRUST",
    "pod-uid cluster-id secret-id secret <ADD | ONLY> [exempt-ip [exempt-ip ...]] [PODS ip [ip ...]]",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of nodes",
    summary="Set the key with which this node authenticates the other members.",
)
def set_trust(ctx: Session, argv: list[bytes]) -> Reply:
    state, trust = ctx.state, ctx.state.trust
    ctx.cluster_mode.knows_redoubt = True
    cluster = cluster_of(ctx)
    is_valid = all(0 < len(word) <= WORD_LENGTH_MAX and _WORD.issuperset(word) for word in argv[2:])
    if not is_valid or argv[6].upper() not in (b"ADD", b"ONLY"):
        raise CommandError(SYNTAX_ERROR)
    if argv[2].decode() != trust.pod_uid:
        raise CommandError(b"ERR this server does not run in the Pod with that UID")
    if len(argv[5]) < KEY_LENGTH_MIN:
        raise CommandError(b"ERR a member key needs at least %d characters" % KEY_LENGTH_MIN)
    trust.cluster_id = argv[3].decode()
    trust.add_key(argv[4].decode(), argv[5].decode(), argv[6].upper() == b"ADD")
    words = [word.decode().lower() for word in argv[7:]]
    pods_at = words.index("pods") if "pods" in words else len(words)
    trust.exempt_ips = words[:pods_at]
    if pod_ips := words[pods_at + 1 :]:
        cluster.membership.keep_addresses(set(pod_ips), state.now_ms)
    state.request(trust.save_effect())
    cluster.bus.close_untrusted()
    cluster.gossip.tick(state.now_ms)  # Dial now, because an election may need the vote of this node.
    cluster.settle(state.now_ms)
    return OK


@command(
    "REDOUBT CHALLENGE",
    "nonce",
    group=CLUSTER,
    flags=NO_AUTH | NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Prove that this node has the member key of its cluster.",
)
def challenge(ctx: Session, argv: list[bytes]) -> Reply:
    state = ctx.state
    if len(argv[2]) != NONCE_LENGTH:
        raise CommandError(b"ERR the nonce must have %d characters" % NONCE_LENGTH)
    ctx.introduction.checks_identity = True
    handshake = Handshake(state.trust, state.random, CLIENT_PORT, state.config.cluster_announce_ip)
    return SimpleString(handshake.answer(argv[2]))
