"""The index and the documents that the tests of the search service use."""

from __future__ import annotations

from typing import Any

from redoubt.resp.replies import OK
from tests.redoubt.harness import Client, Harness
from tests.redoubt.search.server import SearchClient

CREATE = "FT.CREATE items PREFIX 1 item: SCHEMA color TAG price NUMERIC"


def with_index(server: Harness) -> SearchClient:
    """Create the index, and return a client."""
    client = client_of(server)
    assert client.run(CREATE) == OK
    return client


def client_of(server: Harness) -> SearchClient:
    link = server.connect().link
    link.handle = client = SearchClient(server, link)
    return client


def fill(client: Client, count: int) -> list[bytes]:
    """Write red items, and return their sorted keys."""
    client.pipeline(*[f"HSET item:{n} color red price {n}" for n in range(count)])
    return sorted(b"item:%d" % n for n in range(count))


def described(client: SearchClient, name: str = "items") -> dict[bytes, Any]:
    reply = client.ask("FT.INFO", name)
    return dict(zip(reply[::2], reply[1::2], strict=True))
