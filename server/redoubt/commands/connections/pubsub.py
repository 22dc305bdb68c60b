"""Pub/Sub commands: SUBSCRIBE, PUBLISH, PUBSUB and their pattern and shard channel variants.

`redoubt.clients.pubsub` stores the subscriptions. A message goes to local subscribers first, and then into
the replication stream or, in a cluster, over the bus. A shard channel message stays within its shard. PUBLISH
counts only local deliveries.

The subscription commands send one confirmation per channel, as a push in RESP3. `redoubt.dispatch.admission`
checks channel permissions before a handler runs.

Reference: the "pubsub" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import pubsub
from redoubt.clients.pubsub import CONFIRMATIONS
from redoubt.command_table.declare import (
    FAST,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    NOT_KEY,
    PUBSUB,
    PUBSUB_GROUP,
    STALE,
    SUBSCRIBED,
    KeySpec,
    command,
    container,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.resp.replies import Push, Pushes, Reply
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL

if TYPE_CHECKING:
    from redoubt.state.server import PubSubTable, Session

SUBSCRIBE_FLAGS: Final = PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBED
QUERY_FLAGS: Final = PUBSUB | LOADING | STALE
PUBLISH_FLAGS: Final = PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE
# Shard channels are not keys, but are routed like keys.
CHANNELS_ROUTED: Final = KeySpec(NOT_KEY, index=1, last=-1)
CHANNEL_ROUTED: Final = KeySpec(NOT_KEY, index=1)


def subscribe_to(table: PubSubTable, ctx: Session, kind: int, names: list[bytes]) -> Reply:
    """Subscribe to `names`, and return the confirmations."""
    if len(names) == 1:
        return pubsub.subscribe(table, ctx, kind, names[0])
    return Pushes([pubsub.subscribe(table, ctx, kind, name) for name in names])


def unsubscribe_from(table: PubSubTable, ctx: Session, kind: int, names: list[bytes]) -> Reply:
    """Unsubscribe from `names`, or from everything of this kind if `names` is empty."""
    subscriptions = ctx.subscriptions
    if not names and subscriptions is not None:
        names = list(subscriptions.names[kind])
    if not names:
        left = 0 if subscriptions is None else subscriptions.count(kind)
        return Push([CONFIRMATIONS[kind][1], None, left])
    if len(names) == 1:
        return pubsub.unsubscribe(table, ctx, kind, names[0])
    return Pushes([pubsub.unsubscribe(table, ctx, kind, name) for name in names])


@command(
    "SUBSCRIBE",
    "channel [channel ...]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.ACCUMULATES,
    since="2.0.0",
    complexity="O(N) for N channels",
    summary="Subscribe to channels.",
)
def subscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return subscribe_to(ctx.state.pubsub, ctx, CHANNEL, argv[1:])


@command(
    "UNSUBSCRIBE",
    "[channel [channel ...]]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N channels",
    summary="Unsubscribe from the given channels, or from all channels.",
)
def unsubscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return unsubscribe_from(ctx.state.pubsub, ctx, CHANNEL, argv[1:])


@command(
    "PSUBSCRIBE",
    "pattern:pattern [pattern:pattern ...]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.ACCUMULATES,
    since="2.0.0",
    complexity="O(N) for N patterns",
    summary="Subscribe to all channels that match glob patterns.",
)
def psubscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return subscribe_to(ctx.state.pubsub, ctx, PATTERN, argv[1:])


@command(
    "PUNSUBSCRIBE",
    "[pattern:pattern [pattern:pattern ...]]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N patterns",
    summary="Unsubscribe from the given patterns, or from all patterns.",
)
def punsubscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return unsubscribe_from(ctx.state.pubsub, ctx, PATTERN, argv[1:])


@command(
    "SSUBSCRIBE",
    "shardchannel [shardchannel ...]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.ACCUMULATES,
    since="7.0.0",
    complexity="O(N) for N channels",
    key_specs=[CHANNELS_ROUTED],
    summary="Subscribe to shard channels.",
)
def ssubscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return subscribe_to(ctx.state.pubsub, ctx, SHARD_CHANNEL, argv[1:])


@command(
    "SUNSUBSCRIBE",
    "[shardchannel [shardchannel ...]]",
    group=PUBSUB_GROUP,
    flags=SUBSCRIBE_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N channels",
    key_specs=[CHANNELS_ROUTED],
    summary="Unsubscribe from the given shard channels, or from all shard channels.",
)
def sunsubscribe(ctx: Session, argv: list[bytes]) -> Reply:
    return unsubscribe_from(ctx.state.pubsub, ctx, SHARD_CHANNEL, argv[1:])


@command(
    "PUBLISH",
    "channel message",
    group=PUBSUB_GROUP,
    flags=PUBLISH_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N+M) for N subscribers of the channel and M patterns of all clients",
    summary="Send a message to the subscribers of a channel.",
)
def publish(ctx: Session, argv: list[bytes]) -> Reply:
    count = pubsub.publish(ctx.state.pubsub, argv[1], argv[2])
    _propagate(ctx, argv, False)
    return count


@command(
    "SPUBLISH",
    "shardchannel message",
    group=PUBSUB_GROUP,
    flags=PUBLISH_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N subscribers of the channel",
    key_specs=[CHANNEL_ROUTED],
    summary="Send a message to the subscribers of a shard channel.",
)
def spublish(ctx: Session, argv: list[bytes]) -> Reply:
    count = pubsub.publish_to_shard(ctx.state.pubsub, argv[1], argv[2])
    _propagate(ctx, argv, True)
    return count


def _propagate(ctx: Session, argv: list[bytes], is_sharded: bool) -> None:
    """Forward a message over the cluster bus, or to the replicas outside cluster mode."""
    state = ctx.state
    if ctx.is_master_link:
        state.replication.incidental_applied += 1
    if state.cluster is not None and state.config.is_cluster_mode:
        state.cluster.publish(argv[1], argv[2], is_sharded, state.now_ms)
    elif state.replication.is_feeding and not state.replication.is_replica:
        state.replication.feed_incidental(ctx.database, argv)


container("PUBSUB", group=PUBSUB_GROUP, since="2.8.0", summary="Inspect Pub/Sub channels and subscriptions.")


@command(
    "PUBSUB CHANNELS",
    "[pattern:pattern]",
    group=PUBSUB_GROUP,
    flags=QUERY_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.0",
    complexity="O(N) for N channels",
    summary="List the channels that have subscribers on this server.",
)
def pubsub_channels(ctx: Session, argv: list[bytes]) -> Reply:
    return _names(ctx, CHANNEL, argv)


@command(
    "PUBSUB SHARDCHANNELS",
    "[pattern:pattern]",
    group=PUBSUB_GROUP,
    flags=QUERY_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N channels",
    summary="List the shard channels that have subscribers on this server.",
)
def pubsub_shardchannels(ctx: Session, argv: list[bytes]) -> Reply:
    return _names(ctx, SHARD_CHANNEL, argv)


def _names(ctx: Session, kind: int, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    return pubsub.active_names(ctx.state.pubsub, kind, argv[2] if len(argv) == 3 else None)


@command(
    "PUBSUB NUMSUB",
    "[channel [channel ...]]",
    group=PUBSUB_GROUP,
    flags=QUERY_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.0",
    complexity="O(N) for N channels",
    summary="Count the subscribers of each given channel.",
)
def pubsub_numsub(ctx: Session, argv: list[bytes]) -> Reply:
    return _counts(ctx, CHANNEL, argv)


@command(
    "PUBSUB SHARDNUMSUB",
    "[shardchannel [shardchannel ...]]",
    group=PUBSUB_GROUP,
    flags=QUERY_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) for N channels",
    summary="Count the subscribers of each given shard channel.",
)
def pubsub_shardnumsub(ctx: Session, argv: list[bytes]) -> Reply:
    return _counts(ctx, SHARD_CHANNEL, argv)


def _counts(ctx: Session, kind: int, argv: list[bytes]) -> Reply:
    reply: list[Reply] = []
    for index in range(2, len(argv)):
        name = argv[index]
        reply.append(name)
        reply.append(pubsub.listener_count(ctx.state.pubsub, kind, name))
    return reply


@command(
    "PUBSUB NUMPAT",
    group=PUBSUB_GROUP,
    flags=QUERY_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.0",
    complexity="O(1)",
    summary="Count the distinct patterns that have subscribers.",
)
def pubsub_numpat(ctx: Session, argv: list[bytes]) -> Reply:
    return len(ctx.state.pubsub.listeners[PATTERN])
