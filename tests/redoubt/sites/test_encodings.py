"""The frames and messages between sites."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.sites.frames import FrameReader, FrameWriter, Heartbeat
from redoubt.sites.messages import BadMessage, Hello, Origin, Record, Term, decode, encode

ITEMS = st.lists(st.binary(max_size=40) | st.builds(Heartbeat, st.integers(0, 2**62), st.integers(0, 2**62)))


@given(ITEMS, st.booleans(), st.integers(1, 30))
def test_frames_survive_any_split(items, compresses, size):
    writer, reader = FrameWriter(compresses), FrameReader()
    data = b"".join(one.frame() if isinstance(one, Heartbeat) else writer.wrap(one) for one in items)
    found = [one for at in range(0, len(data), size) for one in reader.read(data[at : at + size])]

    def flat(parts):
        return [each for one in parts for each in ([one] if isinstance(one, Heartbeat) else one)]

    assert flat(found) == flat(items)


def test_an_error_reply_is_reported_with_its_text():
    with pytest.raises(BadMessage, match=r"^NOPERM no PSYNC$"):
        list(FrameReader().read(b"-NOPERM no PSYNC\r\n"))


def test_a_record_survives_its_encoding_and_fields_of_a_later_release():
    term = Term("group", 2, "us", "eu", True)
    record = Record("lineage", 1, term, term, 0b1011, 7, ((2, 9),), "seal", Origin("seal", "id", 5, 3), 12)
    record = replace(record, refused_slots=1 << 16_383)
    assert decode(Record, encode(record)[:-1] + b',"later":[1]}') == record


@pytest.mark.parametrize(
    "data", [b"", b"[]", b"{}", b'{"site":1,"to":"eu"}', b'{"site":"us","to":"eu","term":{}}', b"[" * 100_000]
)
def test_an_invalid_message_is_refused(data):
    with pytest.raises(BadMessage):
        decode(Hello, data)
