"""Serve the Sentinel protocol on `sentinel-port`, so that clients can find the master.

In a cluster of one shard, every member knows the master, so no Sentinel processes are needed. This port
answers from the topology (`view.py`) and publishes `+switch-master` when the master changes.

A client is a normal session with the same users, passwords and limits, but `SentinelPort` owns its link. The
dispatcher runs the connection commands (AUTH, HELLO, CLIENT and QUIT), and this module runs the rest. The
channels are separate from the data port's channels, where any writer may publish.

A standby site names no master, so a client that lists the Sentinels of all sites finds the primary site.

SENTINEL MONITOR, SET and FAILOVER do not exist, because the members and the operator make those decisions.

Source: the Redis Sentinel documentation, "Sentinel API" and "Pub/Sub messages". The texts match Redis.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import holds, pubsub
from redoubt.clients.holds import SessionOwner
from redoubt.clients.replies import send_reply
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.sentinel.view import ClientOrigin, Fields, SentinelView, health_of
from redoubt.command_table.declare import WRONG_ARITY, unknown_command
from redoubt.command_table.gates import GATE_AUTH, GATE_SUBSCRIBER
from redoubt.commands.connections.pubsub import subscribe_to, unsubscribe_from
from redoubt.dispatch.admission import NOAUTH, subscriber_refusal
from redoubt.dispatch.pipeline import TURN_COMMANDS_MAX, TURN_INLINE_BYTES_MAX
from redoubt.interfaces import Link
from redoubt.reports import info
from redoubt.resp.replies import (
    NULL_ARRAY,
    PONG,
    CommandError,
    ErrorReply,
    MapReply,
    ProtocolError,
    Reply,
    SimpleString,
    Verbatim,
)
from redoubt.state.clients import CHANNEL, PATTERN
from redoubt.state.server import PubSubTable, ServerState, Session
from redoubt.state.wait_reasons import UNREAD_OUTPUT

# The dispatcher runs these commands, as on the data port.
SHARED: Final = (b"auth", b"hello", b"client", b"quit")
# All other supported commands, with their minimum and maximum length including the name.
OWN: Final = {
    b"ping": (1, 2),
    b"role": (1, 1),
    b"info": (1, 1 << 20),
    b"sentinel": (2, 1 << 20),
    b"subscribe": (2, 1 << 20),
    b"psubscribe": (2, 1 << 20),
    b"unsubscribe": (1, 1 << 20),
    b"punsubscribe": (1, 1 << 20),
    b"publish": (3, 3),
}
FOR_SUBSCRIBERS: Final = (b"ping", b"subscribe", b"psubscribe", b"unsubscribe", b"punsubscribe", b"quit")
# The length of each SENTINEL subcommand, including both names.
SUBCOMMAND_ARITY: Final = {
    b"masters": 2,
    b"master": 3,
    b"get-master-addr-by-name": 3,
    b"replicas": 3,
    b"slaves": 3,
    b"sentinels": 3,
    b"ckquorum": 3,
    b"myid": 2,
}
SECTIONS: Final = ("server", "clients", "cpu", "stats")


class SentinelPort(SessionOwner):
    """Serves the clients of the Sentinel port and publishes its events."""

    def __init__(self, state: ServerState, topology: Topology) -> None:
        self.state = state
        self.topology = topology
        self.view = SentinelView(state, topology)
        # The plain and the TLS subscribers. Each group receives the ports for its protocol.
        self.subscribers = (PubSubTable(), PubSubTable())
        # The master's last published plain and TLS addresses, or empty if no master was known yet.
        self._addresses: list[tuple[bytes, bytes]] = []
        self._flags: dict[str, bytes] = {}
        self._was_read_only = self._was_standby = False

    # Links.

    def serve(self, ctx: Session) -> None:
        """Take over a session that connected to the Sentinel port."""
        ctx.owner = self
        ctx.cluster_mode.is_cluster_aware = True
        ctx.cluster_mode.knows_redoubt = True

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        assert isinstance(link, Session)
        link.active_ms = now_ms
        self.state.statistics.net_input_bytes += len(data)
        link.net_input_bytes += len(data)
        if link.may_run():
            self.run_input(link, data)
        else:
            holds.keep_input(link, data)

    def drained(self, link: Link, now_ms: int) -> None:
        self.state.client_owner.drained(link, now_ms)

    def closed(self, link: Link, now_ms: int) -> None:
        assert isinstance(link, Session)
        pubsub.unsubscribe_all(self.subscribers[int(link.is_encrypted)], link)
        self.state.client_owner.closed(link, now_ms)

    def run_input(self, ctx: Session, data: bytes) -> None:
        if data:
            ctx.parser.feed(data)
        ctx.now_ms = self.state.unix_ms()
        ctx.parser.inline_bytes_left = TURN_INLINE_BYTES_MAX
        count = 0
        try:
            while ctx.may_run():
                argv = ctx.parser.next() if count < TURN_COMMANDS_MAX else None
                if argv is None:
                    if count == TURN_COMMANDS_MAX or ctx.parser.inline_bytes_left <= 0:
                        holds.yield_turn(ctx)
                    break
                count += 1
                self.state.statistics.commands_processed += 1
                send_reply(ctx, self.answer(ctx, argv))
                ctx.commands_processed += 1
                if holds.must_read_first(ctx):
                    holds.hold(ctx, UNREAD_OUTPUT)
        except ProtocolError as error:
            send_reply(ctx, ErrorReply(b"ERR Protocol error: " + error.text))
            ctx.state.close_after_flush(ctx)

    # Commands.

    def answer(self, ctx: Session, argv: list[bytes]) -> Reply:
        """Run one command."""
        name = argv[0].lower()
        if ctx.gates & GATE_SUBSCRIBER and name not in FOR_SUBSCRIBERS:
            is_container = name in (b"sentinel", b"client") and len(argv) > 1
            return subscriber_refusal(b"%s|%s" % (name, argv[1].lower()) if is_container else name)
        if name in SHARED:
            reply = ctx.execute(argv)
            return as_sentinel(reply) if name == b"hello" else reply
        bounds = OWN.get(name)
        if bounds is None:
            return unknown_command(argv)
        if not bounds[0] <= len(argv) <= bounds[1]:
            return ErrorReply(WRONG_ARITY % name)
        if ctx.gates & GATE_AUTH:
            return NOAUTH
        try:
            return self._run(ctx, name, argv)
        except CommandError as error:
            return ErrorReply(error.text)

    def _run(self, ctx: Session, name: bytes, argv: list[bytes]) -> Reply:
        subscribers = self.subscribers[int(ctx.is_encrypted)]
        if name == b"ping":
            return pong(ctx, argv)
        if name == b"role":
            return [b"sentinel", [self.view.name()]]
        if name == b"info":
            return Verbatim(
                self.info_text([word.decode("latin-1").lower() for word in argv[1:]], origin_of(ctx))
            )
        if name == b"publish":
            raise CommandError(b"ERR Only HELLO messages are accepted by Sentinel instances.")
        if name == b"sentinel":
            return self._subcommand(ctx, argv)
        kind = PATTERN if name.startswith(b"p") else CHANNEL
        if b"unsub" in name:
            return unsubscribe_from(subscribers, ctx, kind, argv[1:])
        return subscribe_to(subscribers, ctx, kind, argv[1:])

    def _subcommand(self, ctx: Session, argv: list[bytes]) -> Reply:
        """Run a SENTINEL subcommand."""
        subcommand = argv[1].lower()
        words = SUBCOMMAND_ARITY.get(subcommand)
        if words is None:
            raise CommandError(b"ERR unknown subcommand '%s'. Try SENTINEL HELP." % argv[1][:128])
        if len(argv) != words:
            raise CommandError(WRONG_ARITY % (b"sentinel|" + subcommand))
        view, origin = self.view, origin_of(ctx)
        if subcommand == b"myid":
            return self.topology.myself.node_id.encode()
        if subcommand == b"masters":
            master = view.master()
            return [] if master is None else [as_map(view.master_fields(master, origin))]
        if subcommand == b"get-master-addr-by-name":
            master = view.master()
            is_known = master is not None and argv[2] == view.name() and not view.is_standby()
            return list(view.address(master, origin)) if master is not None and is_known else NULL_ARRAY
        master = view.master_named(argv[2])
        if subcommand == b"master":
            return as_map(view.master_fields(master, origin))
        if subcommand == b"sentinels":
            return [as_map(view.sentinel_fields(node, origin)) for node in view.others()]
        if subcommand == b"ckquorum":
            return SimpleString(view.check_quorum().encode())
        return [as_map(view.replica_fields(node, master, origin)) for node in view.replicas(master)]

    def info_text(self, sections: list[str], origin: ClientOrigin) -> bytes:
        """Return INFO as a Sentinel does: some server sections and the sentinel section."""
        is_all = not sections or not {"default", "all", "everything"}.isdisjoint(sections)
        parts = []
        for section in SECTIONS:
            if is_all or section in sections:
                own: dict[str, str | int] = {
                    "redis_mode": "sentinel",
                    "tcp_port": self.state.config.sentinel_port,
                }
                fields = [(name, own.get(name, value)) for name, value in info.collect(self.state, section)]
                parts.append(info.text_of(section, fields))
        if is_all or "sentinel" in sections:
            parts.append(info.text_of("sentinel", self._own_section(origin)))
        return b"\r\n".join(parts)

    def _own_section(self, origin: ClientOrigin) -> info.Fields:
        masters = self.topology.masters()
        fields: info.Fields = [
            ("sentinel_masters", int(len(masters) == 1)),
            ("sentinel_tilt", 0),
            ("sentinel_tilt_since_seconds", -1),
            ("sentinel_running_scripts", 0),
            ("sentinel_scripts_queue_length", 0),
            ("sentinel_simulate_failure_flags", 0),
        ]
        if len(masters) == 1:
            master = masters[0]
            host, port = self.view.address(master, origin)
            status = {b"": "ok", b",s_down": "sdown"}.get(self.view.health(master, b"master"), "odown")
            about = f"name={self.state.config.sentinel_master_name},status={status}"
            about += f",address={host.decode()}:{port.decode()},slaves={len(master.replicas)}"
            fields.append(("master0", f"{about},sentinels={len(self.view.others()) + 1}"))
        return fields

    # Events.

    def publish_changes(self) -> None:
        """Publish the master and health changes since the last call."""
        masters = self.topology.masters()
        if len(masters) != 1:
            return
        master = masters[0]
        self._publish_health(master)
        addresses = [self.view.address(master, ClientOrigin(bool(kind), "")) for kind in (0, 1)]
        if not addresses[0][0] or self._follow_site():
            return
        if addresses == self._addresses and not self._was_read_only:
            return
        # A promoted site does not know the previous master's address. Clients use only the new address.
        before = addresses if self._was_read_only else self._addresses
        self._addresses, self._was_read_only = addresses, False
        for kind, old in enumerate(before):
            words = [self.view.name(), *old, *addresses[kind]]
            pubsub.publish(self.subscribers[kind], b"+switch-master", b" ".join(words))

    def _follow_site(self) -> bool:
        """Return whether this site is read-only. At a demotion, make the subscribers ask again."""
        is_standby = self.view.is_standby()
        if is_standby and not self._was_standby:
            for ctx in list(self.state.sessions.values()):
                if ctx.owner is self and ctx.subscriptions is not None:
                    holds.close_after_replies(ctx, "this site has become a standby")
        self._was_standby = is_standby
        is_read_only = self.state.replication.is_standby
        self._was_read_only = self._was_read_only or is_read_only
        return is_read_only

    def _publish_health(self, master: ClusterNode) -> None:
        """Publish `+sdown`, `+odown` and their reversals for the master and its replicas."""
        for node in (master, *master.replicas):
            flags = health_of(node)
            before = self._flags.get(node.node_id, b"")
            if flags == before:
                continue
            self._flags[node.node_id] = flags
            for flag, name in ((b"s_down", b"sdown"), (b"o_down", b"odown")):
                if (flag in flags) != (flag in before) and (node is master or name == b"sdown"):
                    self._publish((b"+" if flag in flags else b"-") + name, node, master)

    def _publish(self, event: bytes, node: ClusterNode, master: ClusterNode) -> None:
        for kind in (0, 1):
            origin = ClientOrigin(bool(kind), "")
            about = b" ".join([self.view.name(), *self.view.address(master, origin)])
            if node is master:
                text = b"master " + about
                if event == b"+odown":
                    text += b" #quorum %d/%d" % (self.topology.quorum(), self.topology.quorum())
            else:
                host, port = self.view.address(node, origin)
                text = b"slave %s:%s %s %s @ %s" % (host, port, host, port, about)
            pubsub.publish(self.subscribers[kind], event, text)


def origin_of(ctx: Session) -> ClientOrigin:
    """Return how a client connected."""
    return ClientOrigin(ctx.is_encrypted, ctx.local)


def as_map(fields: Fields) -> Reply:
    """Convert fields to a map reply."""
    return MapReply([(name, value) for name, value in fields])


def pong(ctx: Session, argv: list[bytes]) -> Reply:
    """Answer PING, as an array for a RESP2 subscriber. The regular handler would fail during loading."""
    text = argv[1] if len(argv) > 1 else b""
    if ctx.gates & GATE_SUBSCRIBER:
        return [b"pong", text]
    return text if len(argv) > 1 else PONG


def as_sentinel(reply: Reply) -> Reply:
    """Rewrite a HELLO reply: the mode is `sentinel`, and there is no role."""
    if not isinstance(reply, MapReply):
        return reply
    pairs = [(name, b"sentinel" if name == b"mode" else value) for name, value in reply.pairs]
    return MapReply([(name, value) for name, value in pairs if name != b"role"])
