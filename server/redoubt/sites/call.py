"""Connects to another site, logs in and exchanges `REDOUBT SITE-HELLO`.

Any node of the other site can answer. A node that is not the master of the requested shard redirects the
call. A call never retries.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.clients import outbound
from redoubt.clients.outbound import ReservedReplies, Route
from redoubt.interfaces import LANE_REPLICA, Link, LinkOwner
from redoubt.persist.codec.formats import BOTH_FORMS_CAPABILITY, CAPABILITY
from redoubt.resp.decoder import NeedMore
from redoubt.resp.replies import ErrorReply, ProtocolError, Reply, encode_command
from redoubt.sites.messages import Answer, BadMessage, Hello, decode, encode
from redoubt.sites.site import Problem, Reason, Site

# A connection with TLS takes three round trips, and the hello one more. Each can take 300 ms between regions.
DIAL_TIMEOUT_MS: Final = 2_000
REPLY_TIMEOUT_MS: Final = 3_000
# A redirect can name a master that has just become a replica.
REDIRECTS_MAX: Final = 2
_CAPABILITIES: Final = (b"eof", b"psync2", b"redoubt", CAPABILITY, BOTH_FORMS_CAPABILITY)


class Call(LinkOwner):
    """One call. `on_end` runs once, and then owns the link if the call was answered."""

    def __init__(self, site: Site, hello: Hello, on_end: Callable[[Call, Answer | Problem], None]) -> None:
        self.site = site
        self.hello = hello
        self.link = Link(self, LANE_REPLICA)
        self.address = ""
        self._on_end = on_end
        self._is_over = False
        self._redirects = 0
        self._deadline_ms = 0  # The runtime limits the time until the connection is open.
        self._decoder = ReservedReplies()
        self._replies_left = 0

    def begin(self, attempt: int) -> None:
        """Dial the site. Successive attempts use its addresses in turn."""
        addresses = [
            (host, port) for name, host, port in self.site.config.site_members if name == self.hello.to
        ]
        if addresses:
            self._dial(*addresses[attempt % len(addresses)])
        else:
            self._end(Problem(Reason.MISCONFIGURED, f"site-members has no address for site {self.hello.to}"))

    def tick(self, now_ms: int) -> None:
        """End a call that takes too long."""
        if 0 < self._deadline_ms < now_ms:
            self._fail(Reason.UNREACHABLE, "does not answer")

    def abandon(self) -> None:
        """Close the connection without calling `on_end`."""
        self._is_over = True
        self.site.state.close(self.link)

    # LinkOwner.

    def opened(self, link: Link, now_ms: int) -> None:
        self._deadline_ms = now_ms + REPLY_TIMEOUT_MS
        requests = [
            [b"REPLCONF", *[word for one in _CAPABILITIES for word in (b"capa", one)]],
            [b"REDOUBT", b"SITE-HELLO", encode(self.hello)],
        ]
        self._replies_left = len(requests) + outbound.greet(self.site.state, link, Route.SITE)
        self.site.state.send(link, b"".join(map(encode_command, requests)))

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        has_tls = self.site.config.has_site_tls()
        what = "is unreachable, or the TLS handshake failed" if has_tls else "is unreachable"
        if link is self.link:
            self._fail(Reason.UNREACHABLE, "refuses connections" if is_refused else what)

    def closed(self, link: Link, now_ms: int) -> None:
        if link is self.link:
            self._fail(Reason.UNREACHABLE, "closed the connection. Check that both ends agree on TLS")

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        try:
            self._decoder.feed(data)
            while link is self.link and not self._is_over:
                reply = self._decoder.next()
                if isinstance(reply, NeedMore):
                    return
                self._take(reply)
        except ProtocolError, BadMessage:
            self._fail(Reason.REFUSED, "sent an invalid reply")

    def _take(self, reply: Reply) -> None:
        self._replies_left -= 1
        if isinstance(reply, ErrorReply):
            self._fail(Reason.REFUSED, f"answered: {reply.text.decode('latin-1')[:300]}")
        elif not self._replies_left:
            answer = decode(Answer, reply if isinstance(reply, bytes) else b"")
            if answer.port and self._redirects < REDIRECTS_MAX:
                self._redirects += 1
                self.site.learn(answer.term if self.site.term else None)
                self.site.state.close(self.link)
                self._dial(answer.host, answer.port)
            else:
                self._end(answer)

    def _dial(self, host: str, port: int) -> None:
        self.link = Link(self, LANE_REPLICA)
        self.address = f"{host}:{port}"
        self._deadline_ms = 0
        self._decoder = ReservedReplies()
        outbound.connect(self.site.state, self.link, Route.SITE, host, port, DIAL_TIMEOUT_MS)

    def _fail(self, reason: Reason, what: str) -> None:
        if not self._is_over:
            self.site.state.close(self.link)
            self._end(Problem(reason, f"site {self.hello.to} at {self.address} {what}"))

    def _end(self, outcome: Answer | Problem) -> None:
        self._is_over = True
        self._on_end(self, outcome)
