"""Query the servers for their status, cluster view, configuration and ACL users, and parse the replies.

All queries to a server go in one pipeline, and servers are queried concurrently, so unreachable servers cost
one deadline together. A missing or invalid reply becomes `Unknown`, with the reason.

The wait for a frozen master ends as soon as the servers have elected a new master, because the clients of a
Service are waiting for this observation. Later observations give the old master the whole deadline again.

Sources: the Redis documentation for CLUSTER NODES, and docs/development/protocol-extensions.md for REDOUBT
STATUS.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING, dataclass, field, fields, replace
from typing import Any, Final, get_type_hints

from redoubt.resp.replies import MapReply, Reply
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.observation import (
    NOT_QUERIED,
    NOT_SCRAPED,
    KnownNode,
    Member,
    MemberStatus,
    Role,
    Seen,
    SlotMigration,
    SlotStats,
    Unknown,
)
from redoubt_operator.model.password_record import AclUser, Login
from redoubt_operator.model.slots import SLOTS, SlotRange
from redoubt_operator.resource import sites
from redoubt_operator.servers.connections import (
    DEADLINE_S,
    Address,
    CommandRefused,
    ConnectionFailed,
    ConnectionPool,
    ServerConnection,
    raise_for_error,
)

# More concurrent queries would only queue for the operator's CPU.
CONCURRENT_QUERIES_MAX: Final = 128
# One slot's statistics take a server about 20 us, so one query delays its clients by at most 10 ms.
SLOTS_PER_QUERY: Final = 512
SLOT_STATS_DEADLINE_S: Final = 2.0
# The planner's work grows with these numbers, and a tenant's own image can report any value.
KNOWN_NODES_MAX: Final = 2000  # The largest cluster has 600 members.
INTEGER_BITS_MAX: Final = 64
ELECTION_POLL_S: Final = 0.1  # A healthy master replies before the first poll.


@dataclass(frozen=True, slots=True)
class LastMaster:
    """The last known master of a shard."""

    node_id: str
    candidates: tuple[str, ...]  # The uids of the shard's other Pods.


@dataclass(frozen=True, slots=True)
class Queries:
    """The optional queries, which are sent only when a reconcile needs them."""

    directives: Sequence[str] = ()
    migrations: bool = False
    slot_stats: bool = False  # Masters only. The reply has a few hundred bytes for each slot.
    users: frozenset[str] = frozenset()  # The ACL users to report.
    # The users to authenticate as, the most likely first. Empty means `default`.
    logins: tuple[str, ...] = ("",)
    # By Pod uid. The failover candidates of these masters are polled while a master does not reply.
    masters: Mapping[str, LastMaster] = field(default_factory=dict)


async def query_all(
    pool: ConnectionPool, addresses: Sequence[Address], keyring: Keyring, queries: Queries
) -> list[Member]:
    """Query all servers. Return the members in the order of the addresses, without samples."""
    gate = asyncio.Semaphore(CONCURRENT_QUERIES_MAX)

    async def query_first(address: Address) -> Member | None:
        async with gate:
            return await _query_unless_replaced(pool, address, keyring, queries)

    async def query_again(address: Address, first: Member | None) -> Member:
        if first is None:
            return _unreachable(address, "timed out")
        if isinstance(first.status, Unknown):
            return first
        async with gate:
            return await query_member(pool, address, keyring, queries)

    found = await asyncio.gather(*map(query_first, addresses))
    if all(found):
        return list(filter(None, found))
    # The other members may have replied before the election.
    return list(await asyncio.gather(*map(query_again, addresses, found, strict=False)))


async def query_member(pool: ConnectionPool, address: Address, keyring: Keyring, queries: Queries) -> Member:
    """Query one server, and add its masterauth to the keyring. A server's failure never raises."""
    commands: list[tuple[str, ...]] = [("REDOUBT", "STATUS"), ("CLUSTER", "NODES")]
    commands += [("ACL", "GETUSER", "default"), ("CONFIG", "GET", "masterauth", "masteruser")]
    if queries.migrations:
        commands.append(("CLUSTER", "GETSLOTMIGRATIONS"))
    users_at = len(commands)
    if queries.users:
        commands.append(("ACL", "LIST"))
    if queries.directives:
        commands.append(("CONFIG", "GET", *queries.directives))
    try:
        connection = await pool.get(address, keyring)
        futures = connection.send_pipeline(tuple(commands))
    except (ConnectionFailed, CommandRefused) as error:
        return _unreachable(address, str(error))
    loop = asyncio.get_running_loop()
    ends_at_s = loop.time() + DEADLINE_S
    replies = [await _reply(connection, future, max(0.0, ends_at_s - loop.time())) for future in futures]
    member = Member(
        pod_uid=address.uid,
        status=_parsed(replies[0], status_of),
        nodes=_parsed(replies[1], known_nodes),
        config=_parsed(replies[-1], directives_of) if queries.directives else {},
        sample=_not_scraped(),
        migrations=_parsed(replies[4], slot_migrations) if queries.migrations else NOT_QUERIED,
        login=_login(replies[2], replies[3], keyring),
        users=_parsed(replies[users_at], users_of) if queries.users else NOT_QUERIED,
    )
    if not isinstance(member.status, Unknown) and member.status.witnesses_version >= 0:
        pool.subscribe(connection)
    if not isinstance(member.users, Unknown):
        named = {name: user for name, user in member.users.items() if name in queries.users}
        member = replace(member, users=named)
    if queries.slot_stats:
        return replace(member, slot_stats=await _query_slot_stats(connection, member))
    return member


async def _query_unless_replaced(
    pool: ConnectionPool, address: Address, keyring: Keyring, queries: Queries
) -> Member | None:
    """Query one server. Return None for a master that an election replaces before the master replies."""
    master = queries.masters.get(address.uid)
    if master is None:
        return await query_member(pool, address, keyring, queries)
    query = asyncio.create_task(query_member(pool, address, keyring, queries))
    polls = [asyncio.create_task(_wait_until_elected(pool, uid, master)) for uid in master.candidates]
    tasks: list[asyncio.Task[Member | None]] = [query, *polls]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return query.result() if query.done() else done.pop().result()
    finally:
        for task in tasks:
            task.cancel()


async def _wait_until_elected(pool: ConnectionPool, uid: str, master: LastMaster) -> None:
    """Wait until a candidate has slots and flags the master as FAIL. The master's query limits the wait."""
    while True:
        await asyncio.sleep(ELECTION_POLL_S)
        with suppress(ConnectionFailed, CommandRefused):  # The candidate's own query reports a failure.
            status = _parsed(await pool.existing(uid).call("REDOUBT", "STATUS"), status_of)
            if isinstance(status, Unknown) or not status.is_serving:
                continue
            nodes = _parsed(await pool.existing(uid).call("CLUSTER", "NODES"), known_nodes)
            known = () if isinstance(nodes, Unknown) else nodes
            if any(one.node_id == master.node_id and one.is_failed and not one.slots for one in known):
                return


def _unreachable(address: Address, reason: str) -> Member:
    unknown = Unknown(reason, time.time())
    return Member(address.uid, unknown, unknown, unknown, _not_scraped())


def _login(user: Any, sent: Any, keyring: Keyring) -> Seen[Login]:
    for reply in (user, sent):
        if isinstance(reply, Unknown):
            return reply
    raise_for_error = _parsed(user, default_user_of)
    directives = _parsed(sent, directives_of)
    if isinstance(raise_for_error, Unknown) or isinstance(directives, Unknown):
        return raise_for_error if isinstance(raise_for_error, Unknown) else directives
    digests, flags = raise_for_error
    return Login(
        digests,
        keyring.add(directives.get("masterauth", "")),
        directives.get("masteruser", ""),
        is_on="off" not in flags,
        is_nopass="nopass" in flags,
    )


async def _query_slot_stats(connection: ServerConnection, member: Member) -> Seen[tuple[SlotStats, ...]]:
    """Query a master's slot statistics in batches, because each query blocks the master's clients."""
    status, nodes = member.status, member.nodes
    if isinstance(status, Unknown) or isinstance(nodes, Unknown) or status.role is not Role.MASTER:
        return NOT_QUERIED
    owned = next((one.slots for one in nodes if one.node_id == status.node_id), ())
    ends_at_s = asyncio.get_running_loop().time() + SLOT_STATS_DEADLINE_S
    stats: list[SlotStats] = []
    for slots in owned:
        for first in range(slots.first, slots.last + 1, SLOTS_PER_QUERY):
            last = min(first + SLOTS_PER_QUERY - 1, slots.last)
            if asyncio.get_running_loop().time() > ends_at_s:
                return Unknown("CLUSTER SLOT-STATS timed out", time.time())
            try:
                future = connection.send("CLUSTER", "SLOT-STATS", "SLOTSRANGE", first, last)
            except ConnectionFailed as error:
                return Unknown(str(error), time.time())
            part = _parsed(await _reply(connection, future, DEADLINE_S), slot_stats)
            if isinstance(part, Unknown):
                return part
            stats += part
    rates = await _query_slot_load(connection) if stats else {}
    return tuple(
        replace(one, commands_per_minute=rates[one.slot]) if one.slot in rates else one for one in stats
    )


async def _query_slot_load(connection: ServerConnection) -> dict[int, int]:
    """Return the commands per minute by slot. A server of an earlier release refuses the query."""
    try:
        reply = await _reply(connection, connection.send("REDOUBT", "SLOT-LOAD"), DEADLINE_S)
    except ConnectionFailed:
        return {}
    if not isinstance(reply, list) or not all(isinstance(one, int) and 0 <= one < 2**63 for one in reply):
        return {}
    return dict(zip(reply[::2], reply[1::2], strict=False))


async def _reply(connection: ServerConnection, future: asyncio.Future[Reply], deadline_s: float) -> Seen[Any]:
    try:
        return raise_for_error(await connection.receive(future, deadline_s))
    except (ConnectionFailed, CommandRefused) as error:
        return Unknown(str(error), time.time())


def _parsed(reply: Any, read: Any) -> Any:
    if isinstance(reply, Unknown):
        return reply
    try:
        return read(reply)
    except (ValueError, KeyError, IndexError, TypeError, AttributeError, OverflowError) as error:
        return Unknown(f"invalid reply: {type(error).__name__}: {error}", time.time())


def _not_scraped() -> Unknown:
    return Unknown(NOT_SCRAPED, time.time())


def pairs_of(reply: Reply) -> dict[str, str]:
    """Parse a map, or its flat RESP2 array, into strings."""
    if isinstance(reply, MapReply):
        pairs = reply.pairs
    elif isinstance(reply, list) and len(reply) % 2 == 0:
        pairs = list(zip(reply[::2], reply[1::2], strict=True))
    else:
        raise ValueError(f"expected a map, found {type(reply).__name__}")
    return {_text(key): _text(value) for key, value in pairs}


def _text(value: Any) -> str:
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    if isinstance(value, int):
        return str(value)
    text = getattr(value, "text", None)  # A simple or verbatim string.
    if isinstance(text, bytes):
        return text.decode(errors="replace")
    raise ValueError(f"expected text, found {type(value).__name__}")


_STATUS_TYPES: Final = get_type_hints(MemberStatus)
_STATUS_REQUIRED: Final = {one.name for one in fields(MemberStatus) if one.default is MISSING}


def status_of(reply: Reply) -> MemberStatus:
    """Parse the reply to REDOUBT STATUS. Unknown fields are ignored, because the server may be newer."""
    values: dict[str, Any] = {}
    for key, text in pairs_of(reply).items():
        name = key.replace("-", "_")
        kind = _STATUS_TYPES.get(name)
        if kind is None:
            continue
        values[name] = bool(int(text)) if kind is bool else kind(text)
        if kind is int and values[name].bit_length() > INTEGER_BITS_MAX:
            raise ValueError(f"{key} is out of range")
    missing = _STATUS_REQUIRED - values.keys()
    if missing:
        raise ValueError(f"fields missing: {', '.join(sorted(missing))}")
    return MemberStatus(**values)


def directives_of(reply: Reply) -> Mapping[str, str]:
    """Parse the reply to CONFIG GET. The password of the sites becomes its digest."""
    found = pairs_of(reply)
    if sites.PASSWORD in found:
        found[sites.PASSWORD] = digest_of(found[sites.PASSWORD])
    return found


def default_user_of(reply: Reply) -> tuple[tuple[str, ...], list[str]]:
    """Parse the reply to ACL GETUSER into the password digests and the flags."""
    flat = [item for pair in reply.pairs for item in pair] if isinstance(reply, MapReply) else reply
    if not isinstance(flat, list):
        raise ValueError(f"expected a map, found {type(reply).__name__}")
    fields_found = {_text(name): value for name, value in zip(flat[::2], flat[1::2], strict=True)}
    found = fields_found["passwords"]
    if not isinstance(found, list):
        raise ValueError(f"expected a list of passwords, found {type(found).__name__}")
    flags = fields_found.get("flags") or []
    return tuple(_text(one) for one in found), [_text(one) for one in flags]


def users_of(reply: Reply) -> Mapping[str, AclUser]:
    """Parse the reply to ACL LIST, whose lines look like `user <name> on #<digest> ~* ...`."""
    if not isinstance(reply, list):
        raise ValueError(f"expected a list of users, found {type(reply).__name__}")
    users = {}
    for line in reply:
        _, name, *words = _text(line).split(" ")
        digests = tuple(word[1:] for word in words if word.startswith("#"))
        others = [word for word in words if word not in ("on", "off") and not word.startswith("#")]
        users[name] = AclUser("on" in words, digests, " ".join(others))
    return users


def known_nodes(reply: Reply) -> tuple[KnownNode, ...]:
    """Parse the reply to CLUSTER NODES."""
    lines = _text(reply).splitlines()
    if len(lines) > KNOWN_NODES_MAX:
        raise ValueError(f"expected at most {KNOWN_NODES_MAX} nodes, found {len(lines)}")
    nodes, slots = [], 0
    for node in map(_known_node, filter(None, lines)):
        nodes.append(node)
        slots += sum(map(len, node.slots))
        if slots > SLOTS:
            raise ValueError("the slots of the nodes overlap")
    return tuple(nodes)


def slot_migrations(reply: Reply) -> tuple[SlotMigration, ...]:
    """Parse the reply to CLUSTER GETSLOTMIGRATIONS."""
    if not isinstance(reply, list):
        raise ValueError(f"expected a list of slot migrations, found {type(reply).__name__}")
    migrations = []
    for row in reply:
        pairs = pairs_of(row)
        migrations.append(
            SlotMigration(
                name=pairs["name"],
                operation=pairs["operation"].upper(),
                slots=_slot_ranges(pairs["slot_ranges"].split()),
                source_id=pairs["source_node"],
                target_id=pairs["target_node"],
                state=pairs["state"].lower(),
                message=pairs.get("message", ""),
            )
        )
    return tuple(migrations)


def slot_stats(reply: Reply) -> tuple[SlotStats, ...]:
    """Parse the reply to CLUSTER SLOT-STATS."""
    if not isinstance(reply, list):
        raise ValueError(f"expected a list of slots, found {type(reply).__name__}")
    stats = []
    for slot, row in reply:
        pairs = pairs_of(row)
        stats.append(
            SlotStats(
                slot=int(slot),
                keys=int(pairs["key-count"]),
                memory_bytes=int(pairs.get("memory-bytes", 0)),
                cpu_us=int(pairs.get("cpu-usec", 0)),
            )
        )
    return tuple(stats)


def _known_node(line: str) -> KnownNode:
    node_id, address, flags, master_id, ping_ms, pong_ms, epoch, link_state, *slots = line.split(" ")
    place, host, *_ = [*address.split(","), ""]
    endpoint, _, bus = place.partition("@")
    ip, _, port = endpoint.rpartition(":")
    return KnownNode(
        node_id=node_id,
        ip=ip.strip("[]"),
        port=int(port),
        bus_port=int(bus or 0),
        flags=tuple(flags.split(",")),
        master_id="" if master_id == "-" else master_id,
        config_epoch=int(epoch),
        is_connected=link_state == "connected",
        slots=_slot_ranges(text for text in slots if text and not text.startswith("[")),
        open_slots=tuple(text for text in slots if text.startswith("[")),
        host=host,
        ping_sent_s=int(ping_ms) / 1000,
        pong_received_s=int(pong_ms) / 1000,
    )


def _slot_ranges(texts: Iterable[str]) -> tuple[SlotRange, ...]:
    ranges, slots = [], 0
    for text in texts:
        first, _, last = text.partition("-")
        one = SlotRange(int(first), int(last or first))
        if not one.first <= one.last < SLOTS or (slots := slots + len(one)) > SLOTS:
            raise ValueError("the slots overlap or are out of range")
        ranges.append(one)
    return tuple(ranges)
