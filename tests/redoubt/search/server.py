"""A simulated server for the search tests.

A query can take several time slices, so these clients advance the fake clock until the reply arrives.
"""

from __future__ import annotations

import shlex
from typing import Any

from redoubt.interfaces import LISTEN_CLIENT
from redoubt.resp.replies import encode_command
from testbed.processes import as_bytes
from tests.redoubt.harness import Client, Harness

WAIT_MS_MAX = 60_000


class SearchClient(Client):
    def ask(self, *words: bytes | str | int) -> Any:
        """Run one command, and wait for its reply."""
        self.replies()
        self.send(encode_command([as_bytes(word) for word in words]))
        return self.wait()

    def run(self, line: str) -> Any:
        """Run a command that is quoted as in a shell."""
        return self.ask(*shlex.split(line))

    def wait(self) -> Any:
        """Let time pass until the next reply arrives."""
        for _ in range(WAIT_MS_MAX):
            if replies := self.replies():
                (reply,) = replies
                return reply
            self.harness.advance(1)
        raise AssertionError("no reply")

    def found(self, index: str, query: str = "*") -> list[bytes]:
        """Return the sorted keys that match a query."""
        reply = self.ask("FT.SEARCH", index, query, "NOCONTENT", "LIMIT", 0, 100_000, "DIALECT", 2)
        assert isinstance(reply, list), reply
        assert reply[0] == len(reply) - 1
        return sorted(reply[1:])


class SearchServer(Harness):
    def connect(self, peer: str = "127.0.0.1:50000", kind: int = LISTEN_CLIENT) -> SearchClient:
        link = super().connect(peer, kind).link
        link.handle = client = SearchClient(self, link)
        return client
