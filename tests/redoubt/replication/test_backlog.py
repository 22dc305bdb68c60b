"""The backlog returns exactly the bytes of the stream, whatever the sizes of its chunks."""

import tracemalloc
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.replication.backlog import Backlog
from tests.effort import effort


@settings(max_examples=effort(test=50, proof=500), deadline=None)
@given(size_max=st.sampled_from([1, 100, 2000]), seed=st.integers(0, 1 << 32))
def test_any_range_matches_the_stream(size_max, seed):
    random, backlog, stream = Random(seed), Backlog(size_max, 7), b"." * 7
    for _ in range(100):
        data = random.randbytes(random.choice([1, 3, 40, 40, 500, 3000]))
        backlog.retained_bytes = random.choice([0, backlog.retained_bytes + len(data)])
        backlog.append(data)
        stream += data
        if random.random() < 0.1:
            backlog.shrink(random.randrange(3000))
        assert backlog.size_bytes >= backlog.retained_bytes and backlog.offset == len(stream)
        offset, count = random.randint(backlog.first_offset(), len(stream) + 1), random.randrange(4000)
        assert b"".join(backlog.since(offset)) == stream[offset - 1 :]
        assert b"".join(backlog.since(offset, count)) == stream[offset - 1 :][:count]
        assert not backlog.has(backlog.first_offset() - 1)


def test_short_commands_cost_only_their_bytes():
    tracemalloc.start()
    try:
        backlog = Backlog(1 << 20, 0)
        for number in range(50_000):
            backlog.append(b"%030d" % number)
        assert 1 << 20 <= backlog.size_bytes < tracemalloc.get_traced_memory()[0] < 1.25 * (1 << 20)
    finally:
        tracemalloc.stop()
