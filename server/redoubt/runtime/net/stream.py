"""A connected socket: passes input to the node and writes the node's output.

Output is written once per event-loop iteration, directly to the descriptor, in one system call. Only the
bytes that the kernel does not accept go through the transport, which holds them by reference. Later output
queues behind them. Reading stops while `link.is_paused` is set.

This code runs for every batch of commands. `redoubt.runtime.net.tls_stream` adds TLS in a subclass.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from termios import FIONREAD
from typing import Final

from redoubt.clients.holds import has_unrun_commands
from redoubt.clients.reserve import TOO_MANY
from redoubt.command_table.gates import GATE_HUNG_UP
from redoubt.interfaces import LANE_CLIENT, LANE_REPLICA, Link
from redoubt.resp.bulks import take_joined
from redoubt.runtime.net import kernel_queues
from redoubt.runtime.net.hangups import Hangups
from redoubt.runtime.net.output_queue import OutputQueue, total_bytes
from redoubt.runtime.net.poller import Poller
from redoubt.runtime.net.priority import PriorityLinks
from redoubt.runtime.net.sending import queued_bytes, send, send_pieces
from redoubt.runtime.net.transport import Receiver, Transport
from redoubt.runtime.reactor import Reactor
from redoubt.runtime.tls.credentials import Credentials
from redoubt.runtime.tls.handshakes import Handshakes
from redoubt.runtime.tls.session import TlsBuffers
from redoubt.state.server import Session
from redoubt.state.wait_reasons import WATCHING

# The Linux ioctl for bytes in the send queue that were never sent. Sent but unacknowledged bytes do not
# count: they arrive without this process, and delayed ACKs would make them look unsent for 40 ms.
SIOCOUTQNSD: Final = 0x894B
# Limits `reads_first`. Under load there is always unread input, and WAIT must get its acknowledgement.
DELAYS_MAX: Final = 2
# A transport reads again at once after it has filled its buffer, up to 8 MB in one iteration. A client
# waits for the next iteration after this much input.
ITERATION_INPUT_BYTES_MAX: Final = 1024 * 1024
# Short pieces up to this total are joined for the duration of one system call.
JOINED_BYTES_MAX: Final = 512 * 1024
# While a replica keeps up, this much output may pass before its send queue is sampled ahead of the tick.
UNSAMPLED_BYTES_MAX: Final = 64 * 1024
# Bound once, because each batch of replies makes one call.
_write: Final[Callable[[int, bytes], int]] = send
_send_pieces: Final = send_pieces
_take_joined: Final = take_joined


class Network:
    """The open streams of the process, and the TLS state that they share."""

    def __init__(self, reactor: Reactor) -> None:
        self.reactor = reactor
        self.config = reactor.config
        self.poller = Poller(reactor)
        self.streams: dict[int, Stream] = {}  # by descriptor
        self.paused: dict[int, Stream] = {}
        self.sampled: dict[int, Stream] = {}  # the streams whose unsent bytes can change without an event
        self.priority = PriorityLinks()
        self.hangups = Hangups(reactor.loop)
        self.credentials = Credentials(reactor.config, reactor.loop)
        self.handshakes = Handshakes(reactor.config, reactor.loop)
        self.tls_buffers = TlsBuffers()

    def resume_reading(self) -> None:
        """Resume the streams whose links are no longer paused, and watch those that may wait long."""
        for descriptor, stream in list(self.paused.items()):
            link = stream.link
            if link is not None and not link.is_paused:
                del self.paused[descriptor]
                stream.resume_reading()
            elif isinstance(link, Session) and link.holds & WATCHING and not link.own_gates & GATE_HUNG_UP:
                self.hangups.watch(descriptor, stream.on_hangup)

    def sample_backlogs(self) -> None:
        """Update the unsent bytes of the replication links, and of the streams with buffered output."""
        for stream in list(self.sampled.values()):
            link = stream.link
            if link is not None and (link.lane == LANE_REPLICA or stream.is_backed_up):
                stream.sample()
            else:
                stream.is_sampled = False
                del self.sampled[stream.descriptor]

    def reject(self, descriptor: int) -> None:
        """Reject a new connection that has taken a reserved descriptor."""
        self.reactor.statistics.connections_rejected += 1
        try:
            send(descriptor, TOO_MANY)
        except OSError:
            pass  # the client has already disconnected
        os.close(descriptor)


class Stream(Receiver):
    """Reads and writes one link."""

    def __init__(self, network: Network, link: Link | None, kind: int) -> None:
        self.network = network
        self.reactor = network.reactor
        self.link: Link | None = link  # None until an incoming connection is accepted
        self.kind = kind  # the listener's kind, or -1 for an outgoing connection
        self.transport: Transport  # set by `connection_made`
        self.descriptor = -1
        self.is_to_master = False
        self.has_priority = False  # the link is in `Network.priority`
        self.is_sampled = False  # the stream is in `Network.sampled`
        # On the link to the master: for how many more iterations output may wait behind unread input.
        self.delays_left = DELAYS_MAX
        # Some output waits for the kernel to accept it.
        self.is_backed_up = False
        # The output that had left this machine at the latest sample.
        self.sent_bytes = 0
        self.is_reading = True
        # Writes fail, but the peer's remaining input must still be read.
        self.is_write_failed = False
        # Closed by this side. Later output is dropped.
        self.is_ended = False
        # The input of the iteration that began at `input_iteration_ns`.
        self.input_bytes = 0
        self.input_iteration_ns = 0

    # Called by the transport.

    def connection_made(self, transport: Transport) -> None:
        """Create the link of an incoming connection, or report that an outgoing link is connected."""
        self.transport = transport
        self.descriptor = transport.descriptor
        now_ms = self.reactor.begin_iteration()
        peer, local = transport.peer, transport.local
        if self.link is None:
            link = self.reactor.node.accepted(self.kind, peer, local, now_ms)
            self.link = link
            link.handle = self
            transport.lingers = link.lane == LANE_CLIENT
            if link.lane == LANE_CLIENT and self.is_charged():
                kernel_queues.bound_queues(self.descriptor)
        else:
            link = self.link
            link.handle = self
            link.peer = peer
            link.local = local
            self.is_to_master = link.lane == LANE_REPLICA
            if link.is_closed:  # closed while connecting
                self.abort()
                return
            self.on_dialed(link, now_ms)
        self.network.streams[self.descriptor] = self

    def take_over(self, other: Stream) -> None:
        """Take over the connection of a stream that has finished TLS detection."""
        link, other.link = other.link, None
        assert link is not None
        self.link = link
        link.handle = self
        self.transport, self.descriptor = other.transport, other.descriptor
        self.is_reading = other.is_reading
        self.transport.receiver = self
        self.network.streams[self.descriptor] = self
        if not self.is_reading:
            self.network.paused[self.descriptor] = self
        self.flush_early_output(link)

    def flush_early_output(self, link: Link) -> None:
        """Schedule output that was queued when the connection was accepted, such as a rejection."""
        if link.out or link.closes_after_flush:
            self.reactor.begin_iteration()
            self.reactor.node.state.mark_dirty(link)

    def on_dialed(self, link: Link, now_ms: int) -> None:
        """Notify the node that an outgoing link is connected."""
        self.reactor.node.opened(link, now_ms)

    def data_received(self, data: bytes) -> None:
        link = self.link
        if link is None or link.is_closed:
            return
        reactor = self.reactor
        if not reactor.is_in_iteration:
            reactor.begin_iteration()
            reactor.node.dispatcher.batch_end_us = reactor.clients_began_us  # saves a clock reading
        self.deliver(link, data)
        # The dispatcher has just read the clock, unless the input was not a client's commands.
        busy_us = reactor.node.dispatcher.batch_end_us - reactor.clients_began_us
        if 0 < reactor.config.priority_preemptive_poll_interval_us <= busy_us and not self.has_priority:
            reactor.serve_priority()

    def deliver(self, link: Link, data: bytes) -> None:
        """Pass input to the node during an iteration, and pause reading if necessary."""
        reactor = self.reactor
        try:
            reactor.node.received(link, data, reactor.now_ms)
        except Exception:
            reactor.fault(f"processing input from {link.peer} (connection closed)")
            self.abort()
        if self.input_iteration_ns != reactor.iteration_began_ns:
            self.input_iteration_ns = reactor.iteration_began_ns
            self.input_bytes = 0
        self.input_bytes += len(data)
        if link.is_paused or (self.input_bytes > ITERATION_INPUT_BYTES_MAX and link.lane == LANE_CLIENT):
            self.pause_reading()
        is_import = isinstance(link, Session) and link.is_slot_import
        if (is_import or link.lane != LANE_CLIENT) and not self.has_priority and self.descriptor >= 0:
            self.has_priority = True
            self.network.priority.add(self.descriptor, link, self.data_received)
            if self.is_charged():
                kernel_queues.unbound_send_queue(self.descriptor)

    def take(self, data: bytes) -> bytes:
        """Return the plaintext of `data`, for callers that read the socket themselves."""
        return data

    def eof_received(self) -> bool:
        """Keep the connection open, so that a half-closed client still gets its replies."""
        link = self.link
        if link is not None and not link.is_closed:
            self.reactor.node.input_ended(link, self.reactor.begin_iteration())
        return True

    def outlives_reset(self) -> bool:
        """Let a client's waiting commands run. Closing a socket with unread replies resets the connection."""
        link = self.link
        if not isinstance(link, Session) or link.is_closed or link.lane != LANE_CLIENT:
            return False
        if not self.is_write_failed and not has_unrun_commands(link):
            return False
        self.is_write_failed = True
        self.resume_writing()
        self.on_hangup()
        return True

    def on_hangup(self) -> None:
        """Report the end of a paused client's input. A stream that is reading finds the end by itself."""
        link = self.link
        if link is not None and link.is_paused:
            self.reactor.begin_iteration()
            self.reactor.node.hung_up(link)

    def connection_lost(self, error: Exception | None) -> None:
        reactor, network = self.reactor, self.network
        network.streams.pop(self.descriptor, None)
        network.hangups.forget(self.descriptor)
        if not self.is_reading:
            network.paused.pop(self.descriptor, None)
        if self.has_priority:
            network.priority.remove(self.descriptor)
        if self.is_sampled:
            del network.sampled[self.descriptor]
        self.descriptor = -1
        link = self.link
        self.link = None
        if link is not None:
            self.reactor.node.closed(link, reactor.begin_iteration())

    def resume_writing(self) -> None:
        """Notify the node that the transport's buffer has drained."""
        self.is_backed_up = False
        link = self.link
        if link is not None:
            link.unsent_bytes = 0
            self.reactor.node.drained(link, self.reactor.begin_iteration())

    # Called by the runtime.

    def flush(self) -> None:
        """Write the link's output."""
        link = self.link
        if link is None:
            return
        out = link.out
        if self.is_write_failed:
            out.clear()
        elif out and not self.is_ended:
            if self.is_to_master and self.reads_first(link):
                return
            try:
                self.write(link)
            except Exception:
                self.reactor.fault(f"sending replies to {link.peer} (connection closed)")
                out.clear()
                self.abort()
                return
        if link.closes_after_flush and not link.is_closed:
            link.is_closed = True
            self.finish()
            self.is_ended = True

    def reads_first(self, link: Link) -> bool:
        """Defer output to the next iteration if the master's socket has unread bytes. Return whether it did.

        The kernel of a killed master may hold back writes until this replica has read those bytes. A data
        packet from the replica would make that kernel reset the connection and drop the writes.
        """
        may_wait = self.delays_left > 0 and self.is_reading and not link.closes_after_flush
        if may_wait and queued_bytes(self.descriptor, FIONREAD):
            self.delays_left -= 1
            self.reactor.begin_iteration()
            self.reactor.node.state.mark_dirty(link)
            return True
        self.delays_left = DELAYS_MAX
        return False

    def finish(self) -> None:
        """Close after the output is sent."""
        self.transport.close()

    def write(self, link: Link) -> None:
        """Empty `link.out` into the socket, and pass any remainder to the transport."""
        out = link.out
        taken = 0 if self.is_backed_up else _send_pieces(self.descriptor, out)
        size = total_bytes(out) if out else taken
        self.count_output(link, size)
        if out:
            if not taken and not self.is_backed_up:
                taken = self.send_now(_take_joined(out.copy()) if size <= JOINED_BYTES_MAX else out[0])
            if 0 <= taken < size:
                self.transport.writelines(out, taken)
            out.clear()
        if taken < size:
            self.note_backlog(link)
        elif link.lane == LANE_REPLICA:
            self.sample_if_needed(link)

    def send_now(self, data: bytes) -> int:
        """Write to the socket. Return how many bytes it accepted, or -1 if the peer is gone."""
        try:
            return _write(self.descriptor, data)
        except BlockingIOError:
            return 0
        except OSError:
            self.give_up_writing()
            return -1

    def count_output(self, link: Link, size: int) -> None:
        statistics = self.reactor.statistics
        statistics.net_output_bytes += size
        link.net_output_bytes += size
        statistics.writes_processed += 1

    def buffered_bytes(self) -> int:
        """Return the output that waits in this process."""
        return self.transport.get_write_buffer_size()

    def waiting_pieces(self) -> OutputQueue | None:
        """Return the queue that holds the unsent pieces of `link.out`."""
        return self.transport.unsent

    def note_backlog(self, link: Link) -> None:
        """Report the buffered output to the node, which enforces the output limits."""
        self.is_backed_up = self.buffered_bytes() > 0
        if self.is_backed_up or link.lane == LANE_REPLICA:
            self.sample()
        else:
            link.unsent_bytes = 0  # The socket took the rest after all, so nothing would sample it again.
        self.reactor.node.output_stalled(link, self.reactor.now_ms)

    def give_up_writing(self) -> None:
        """Drop further output because the peer is gone, but keep reading until EOF.

        A replica that sends an ACK to a killed master gets a write error while acknowledged writes are still
        in its receive buffer. A client's commands still run too. Any other stream that is not reading is
        aborted, because it would never notice the end.
        """
        link = self.link
        if self.is_reading or (isinstance(link, Session) and (link.holds or not link.is_paused)):
            self.is_write_failed = True
        else:
            self.abort()

    def sample_if_needed(self, link: Link) -> None:
        """Sample a replication link after a complete write, unless the system call can wait for the tick."""
        if (
            self.reactor.config.min_replicas_to_write  # The replies of this iteration wait for the result.
            or link.unsent_bytes
            or not self.is_sampled
            or link.net_output_bytes - self.sent_bytes > UNSAMPLED_BYTES_MAX
        ):
            self.sample()

    def sample(self) -> None:
        """Update `link.unsent_bytes` from the buffered output and the socket's send queue."""
        link = self.link
        if link is None or self.descriptor < 0:
            return
        if not self.is_sampled:
            self.is_sampled = True
            self.network.sampled[self.descriptor] = self
        link.unsent_bytes = self.buffered_bytes()
        if not self.transport.is_local:  # A Unix socket delivers immediately, and has no such ioctl.
            link.unsent_bytes += queued_bytes(self.descriptor, SIOCOUTQNSD)
        waiting = self.waiting_pieces()
        link.sending_bytes = 0 if waiting is None else waiting.first_piece_bytes()
        if link.net_output_bytes - link.unsent_bytes > self.sent_bytes:
            link.sent_ms = self.reactor.now_ms
        self.sent_bytes = link.net_output_bytes - link.unsent_bytes

    def is_charged(self) -> bool:
        """Return whether the kernel's queues of this socket count toward the hard limit."""
        is_tcp = self.descriptor >= 0 and not self.transport.is_local
        return is_tcp and self.reactor.node.state.process.charges_sockets

    def charged_bytes(self) -> int:
        """Return the charged bytes in the kernel's queues that `link.unsent_bytes` does not include."""
        if not self.is_charged() or self.transport.is_ended:
            return 0
        counted = queued_bytes(self.descriptor, SIOCOUTQNSD) if self.is_backed_up else 0
        return max(kernel_queues.kernel_bytes(self.descriptor) - counted, 0)

    def pause_reading(self) -> None:
        if self.is_reading and not self.transport.is_closing():
            self.is_reading = False
            self.transport.pause_reading()
            self.network.paused[self.descriptor] = self

    def resume_reading(self) -> None:
        self.is_reading = True
        if not self.transport.is_closing():
            self.transport.resume_reading()

    def close_now(self) -> None:
        """Close without waiting for output. An idle client sees an orderly end, with TLS's close_notify."""
        is_client = self.kind >= 0 and not self.has_priority
        if is_client and not self.is_ended and not self.transport.is_closing() and self.is_idle():
            self.finish()
            self.is_ended = True
            self.transport.abort()  # A full socket would keep the alert waiting.
        else:
            self.abort()

    def is_idle(self) -> bool:
        """Return whether nothing waits in either direction."""
        if self.buffered_bytes() or queued_bytes(self.descriptor, FIONREAD):
            return False
        return self.transport.is_local or not queued_bytes(self.descriptor, SIOCOUTQNSD)

    def abort(self) -> None:
        """Close immediately and drop unsent output, including a client's charged output in the kernel."""
        self.is_ended = True
        is_reset = not self.has_priority and not self.transport.is_ended and self.is_charged()
        self.transport.abort()
        if is_reset and (
            queued_bytes(self.descriptor, SIOCOUTQNSD) or queued_bytes(self.descriptor, FIONREAD)
        ):
            kernel_queues.reset_connection(self.descriptor)
            self.reactor.node.state.process.measure_cgroup()


def report_dial_failure(reactor: Reactor, link: Link, is_refused: bool) -> None:
    """Report a failed connection attempt to the node. A link that was closed meanwhile is reported as
    closed.
    """
    now_ms = reactor.begin_iteration()
    if link.is_closed:
        reactor.node.closed(link, now_ms)
    else:
        link.is_closed = True
        reactor.node.failed(link, is_refused, now_ms)
