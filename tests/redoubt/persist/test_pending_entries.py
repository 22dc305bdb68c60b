"""What a file says is pending in a stream: each entry once, and with exactly one consumer."""

import pytest

from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.persist.rdb.payload import FOOTER_BYTES, BadPayload, dump, restore, sealed
from tests.redoubt.harness import Harness
from tests.redoubt.large_values import content, run

TIME = bytes(8)


def made(*commands):
    harness = Harness()
    entries = [["XADD", "s", f"0-{sequence}", "field", "value"] for sequence in (1, 2, 3)]
    run(harness.connect(), [*entries, ["XGROUP", "CREATE", "s", "g", 0], *commands])
    return harness.node.state.keyspaces[0].get(b"s")


def payload_of(pending, consumers):
    """Write the stream with a group that has these sequence numbers pending, and consumers with theirs."""
    parts = [dump(made())[: -FOOTER_BYTES - 2], bytes([len(pending)])]
    parts += [sequence.to_bytes(16, "big") + TIME + b"\x01" for sequence in pending]
    parts.append(bytes([len(consumers)]))
    for name, owned in consumers.items():
        parts += [bytes([len(name)]), name, TIME, bytes([len(owned)])]
        parts += [sequence.to_bytes(16, "big") for sequence in owned]
    return sealed(b"".join(parts))


@pytest.mark.parametrize("name", [b"", b"nobody"])
def test_entries_may_come_in_any_order_and_a_consumer_may_have_any_name(name):
    group = restore(payload_of([3, 1, 2], {name: [3, 1], b"b": [2]})).groups[b"g"]
    assert [(at, one.owner) for at, one in group.pending.slice(0, ID_MAX, 0)] == [
        (1, name),
        (2, b"b"),
        (3, name),
    ]
    assert [at for at, _ in group.consumers[name].pending.slice(0, ID_MAX, 0)] == [1, 3]


def test_restored_pending_entries_have_the_same_size_as_delivered_entries():
    stream = made(*[["XREADGROUP", "GROUP", "g", who, "COUNT", 1, "STREAMS", "s", ">"] for who in "aba"])
    loaded = restore(dump(stream))
    assert content(loaded) == content(stream)
    assert loaded.group_sizes.size_bytes == stream.group_sizes.size_bytes


@pytest.mark.parametrize(
    ("pending", "consumers", "complaint"),
    [
        ([1, 1], {b"a": [1]}, "each pending entry once"),
        ([1, 2], {b"a": [1]}, "a consumer for each pending entry"),
        ([1], {b"a": [2]}, "an ID from the group's pending"),
        ([1, 2], {b"a": [1, 1]}, "an ID from the group's pending"),
        ([1, 2], {b"nobody": [1], b"b": [1]}, "an ID from the group's pending"),
    ],
)
def test_a_contradiction_is_refused(pending, consumers, complaint):
    with pytest.raises(BadPayload) as refusal:
        restore(payload_of(pending, consumers))
    assert complaint in str(refusal.value.__context__)
