"""The commands of an AOF rewrite, which also restore large values, rebuild a stream with any history."""

from __future__ import annotations

from contextlib import closing
from typing import Any

from hypothesis import example, given, settings
from hypothesis import strategies as st

from redoubt.data.types.value import snapshot_view_of
from redoubt.persist.rdb.payload import restore
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import ErrorReply
from tests.effort import effort
from tests.redoubt.harness import Client, Harness

STEPS = st.builds(
    str.format,
    st.sampled_from(
        [
            "XADD s 1{id} f v",
            "XREADGROUP GROUP {group} {consumer} COUNT {id} STREAMS s >",
            "XCLAIM s {group} {consumer} 0 {id}",
            "XNACK s {group} FAIL IDS 1 {id}",
            "XACK s {group} {id}",
            "XDEL s {id}",
            "XTRIM s MINID {id}",
            "XTRIM s MAXLEN 0",
            "XSETID s {id}",
            "XGROUP SETID s {group} {id}",
        ]
    ),
    id=st.integers(1, 6),
    group=st.sampled_from(["g", "h"]),
    consumer=st.sampled_from(["a", "b"]),
)


def state_of(client: Client, key: str) -> list[Any]:
    """Return all that a client can see of a stream, apart from idle times and its layout in memory."""
    info = client.ask("XINFO", "STREAM", key)
    fields = {name: one for name, one in zip(info[::2], info[1::2], strict=True) if b"radix" not in name}
    pending = [client.ask("XPENDING", key, group, "-", "+", 100) for group in ("g", "h")]
    owners = [[(entry, owner, count) for entry, owner, _, count in one] for one in pending]
    return [fields, client.ask("XRANGE", key, "-", "+"), client.ask("XINFO", "GROUPS", key), owners]


@settings(max_examples=effort(test=60, proof=3000))
@given(st.lists(STEPS, max_size=12))
@example(["XTRIM s MINID 3", "XNACK s g FAIL IDS 1 2", "XNACK s g FAIL IDS 1 1"])
def test_the_rewritten_stream_equals_the_original(steps: list[str]) -> None:
    client = Harness().connect()
    start = [
        *(f"XADD s {number} f v" for number in range(1, 7)),
        "XGROUP CREATE s g 0",
        "XGROUP CREATE s h 0",
    ]
    for line in (*start, "XREADGROUP GROUP g a COUNT 4 STREAMS s >", *steps):
        client.ask(*line.split())
    value = restore(client.ask("DUMP", "s"))

    with closing(snapshot_view_of(value)) as view:
        for words in type_of(value).rewrite_commands(b"copy", view):
            assert not isinstance(client.ask(*map(bytes, words)), ErrorReply), words

    assert state_of(client, "copy") == state_of(client, "s")
