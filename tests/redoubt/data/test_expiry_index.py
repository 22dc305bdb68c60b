"""Due times by name, against a plain dict."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.types.expiry_index import ExpiryIndex

NAMES = st.sampled_from([b"a", b"b", b"c", b"d"])
STEPS = st.lists(st.tuples(NAMES, st.integers(0, 6)), max_size=80)


@given(STEPS, st.integers(0, 8))
def test_deadlines_behave_like_a_sorted_dict(steps: list[tuple[bytes, int]], now_ms: int) -> None:
    deadlines = ExpiryIndex()
    model: dict[bytes, int] = {}
    for name, due_ms in steps:
        if due_ms:
            deadlines.set(name, due_ms)
            model[name] = due_ms
        else:
            assert deadlines.remove(name) == (model.pop(name, 0) != 0)
        due = sorted((time, name) for name, time in model.items() if time < now_ms)
        assert deadlines.next_ms == min(model.values(), default=0)
        assert [(model[name], name) for name in deadlines.due(now_ms, 100)] == due
        assert deadlines.due(now_ms, 2) == [name for _, name in due[:2]]
        assert len(deadlines) == len(model)


def test_a_time_that_is_put_off_for_ever_does_not_fill_memory() -> None:
    deadlines = ExpiryIndex()
    deadlines.set(b"name", 10_000)
    size_bytes = deadlines.size_bytes()
    for due_ms in range(1, 10_000):
        deadlines.set(b"name", due_ms)
    assert deadlines.size_bytes() <= size_bytes
    assert deadlines.next_ms == 9_999


def test_many_names_keep_their_milliseconds() -> None:
    deadlines = ExpiryIndex()
    latest_ms = (1 << 48) - 1
    for number in range(2000):
        deadlines.set(b"%d" % number, latest_ms - number)
    assert deadlines.next_ms == latest_ms - 1999
    assert deadlines.due(latest_ms - 1997, 10) == [b"1999", b"1998"]
    assert len(deadlines.due(latest_ms, 2000)) == 1999
    assert deadlines.remove(b"1999") and deadlines.next_ms == latest_ms - 1998
    found = [(name, deadlines.get(name)) for name in deadlines.due(latest_ms + 1, 2000)]
    assert found == [(b"%d" % n, latest_ms - n) for n in range(1998, -1, -1)]
