"""A reply that is built in portions has the same encoding as the reply that is built at once."""

import pytest

from redoubt.resp.long_reply import PORTION_ITEMS, LongReply
from redoubt.resp.replies import FlatMap, Pairs, SetReply, encode, encoded

KINDS = [b"", b"short", None, 7, 1.5, [b"a", [b"b"]], b"m" * 200, b"x" * 2000, b"y" * 9000]


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("count", [0, 2, PORTION_ITEMS, 2 * PORTION_ITEMS + 2])
def test_portions_do_not_change_the_encoding(count, resp):
    items = [KINDS[number % len(KINDS)] for number in range(count)]
    for finish, whole in [("as_array", list), ("as_set", SetReply), ("as_map", FlatMap)]:
        reply, out = LongReply(resp), []
        reply.take(list(items))
        size = encode([1, getattr(reply, finish)(), 2], resp, out)
        expected = encoded([1, whole(items), 2], resp)
        assert (size, b"".join(out)) == (len(expected), expected)
    reply = LongReply(resp)
    for first, second in zip(items[::2], items[1::2], strict=True):
        reply.add_pair(first, second)
    assert encoded(reply.as_array(), resp) == encoded(Pairs(items), resp)


def test_a_stored_value_is_not_copied():
    value, reply = b"v" * 2000, LongReply(2)
    for _ in range(100):
        reply.add_text(value)
    assert sum(piece is value for piece in reply.as_array().pieces) == 100
