"""A replica relays its master's RESTORE unchanged, so only to a sub-replica that reads the payload's form."""

from __future__ import annotations

import pytest

from redoubt.data.encodings import listpack
from redoubt.data.encodings.back_lengths import in_short_form
from redoubt.persist.codec.constants import TYPE_LIST_QUICKLIST_2
from redoubt.persist.codec.encoding import write_text
from redoubt.persist.rdb.payload import sealed
from redoubt.resp.replies import encode_command
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import follow, pair, replication_of
from tests.redoubt.replication.test_older_replicas import REDIS, REDIS_8, RELEASED, VALKEY, attach, position

TEXT = b"x" * 16378
READS = {"stream": ("XRANGE", "k", "-", "+"), "list": ("LRANGE", "k", 0, -1)}
# By the announcement of a sub-replica, the forms that it is known to read.
FORMS = {
    REDIS: ("long",),
    REDIS_8: (),
    f"{VALKEY} listening-port 7": ("short",),
    RELEASED: ("long",),
    f"{RELEASED} capa rdb-14": ("long",),  # 9e8ae098
    "observer 1": ("long", "short"),
}


def payload_of(kind: str, form: str) -> bytes:
    """Return the payload that Redis 8.8 (short) or Redis 7.0 (long) propagates."""
    if kind == "stream":
        client = Harness("--rdb-format", "redis-8.8" if form == "short" else "auto").connect()
        client.ask("XADD", "k", "1-1", "data", TEXT, "type", "order")
        return client.ask("DUMP", "k")
    pack, out = listpack.build([b"a", TEXT, b"b"]), [bytes([TYPE_LIST_QUICKLIST_2, 1, 2])]
    write_text(in_short_form(pack) if form == "short" else pack, True, out)
    return sealed(b"".join(out))


@pytest.mark.parametrize("form", ["long", "short"])
@pytest.mark.parametrize("kind", READS)
def test_a_sub_replica_that_may_misread_a_payload_needs_a_full_sync(kind: str, form: str) -> None:
    network, master, replica = pair()
    current = network.add(3)
    follow(network, current, 2)
    before = position(replica)
    others = {options: attach(replica, options, before) for options in FORMS}
    replication_of(master).stream.append(encode_command([b"RESTORE", b"k", b"0", payload_of(kind, form)]))
    network.run(200)
    assert current.connect().ask(*READS[kind]) == replica.connect().ask(*READS[kind]) != []
    assert replica.connect().info("stats")["sync_full"] == "1"
    for options, other in others.items():
        is_read = form in FORMS[options]
        assert (b"RESTORE" in other.received, other.is_closed) == (is_read, not is_read), options
        assert attach(replica, options, before).received.startswith(b"+CONTINUE") == is_read, options
