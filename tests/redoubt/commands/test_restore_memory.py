"""RESTORE of a module type is refused by the memory that the value takes, and not by its payload."""

from random import Random

import pytest

from redoubt.data.native.buckets.entries import IS_PACKED
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.rdb.payload import BadPayload, dump, empty_source_for, read_in_steps
from redoubt.resp.replies import OK
from testbed.pods.client import encode
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import serve_all_slots
from tests.redoubt.harness import Harness
from tests.redoubt.twins import needs_system_allocator


@pytest.fixture
def pod():
    with Member("server", pod_profile("replicated", (), 256 << 20)) as member:
        member.start()
        serve_all_slots(member)
        yield member.client


def bloom_payload(size_bytes, is_random):
    harness = Harness()
    assert harness.connect().ask("BF.RESERVE", "k", 0.01, size_bytes * 8 // 11) == OK
    value = harness.node.state.keyspaces[0].get(b"k")
    if is_random:
        value.sub_filters[0].bits.overwrite(0, Random(1).randbytes(size_bytes))
    return dump(value)


@needs_system_allocator
@pytest.mark.process
@pytest.mark.slow
def test_a_filter_that_fits_beside_its_payload_is_restored(pod):
    pod.must("SETRANGE", "other", 120_000_000, "x")
    pod.must("RESTORE", "k", 0, bloom_payload(30_000_000, is_random=True))
    assert pod.must("MEMORY", "USAGE", "k") > 30_000_000


@needs_system_allocator
@pytest.mark.process
@pytest.mark.slow
def test_a_short_payload_of_a_filter_that_does_not_fit_is_refused(pod):
    payload = bloom_payload(270_000_000, is_random=False)
    assert len(payload) < 5_000_000
    pod.must("SET", "k", "old")
    assert pod.exchange(encode("RESTORE", "k", 0, payload, "REPLACE")).startswith(b"-OOM")
    assert pod.must("GET", "k") == b"old"


@needs_system_allocator
@pytest.mark.process
@pytest.mark.slow
@pytest.mark.skipif(not IS_PACKED, reason="only the compiled heap has a guard")
def test_a_compressed_document_is_restored_only_if_it_fits(pod):
    client = Harness().connect()
    assert client.ask("JSON.SET", "k", "$", b"[%b0]" % (b'"%b",' % (b"x" * 1000) * 100_000)) == OK
    payload = client.ask("DUMP", "k")
    assert len(payload) < 5_000_000
    pod.must("SETRANGE", "other", 130_000_000, "x")
    assert pod.exchange(encode("RESTORE", "k", 0, payload)).startswith(b"-OOM")
    pod.must("DEL", "other")
    pod.must("RESTORE", "k", 0, payload)
    assert pod.must("JSON.ARRLEN", "k") == 100_001


@pytest.mark.parametrize("is_random", [False, True])
@pytest.mark.parametrize("size_bytes", [100, 16_330, 100_000, 2_000_000])
def test_reading_in_steps_returns_the_value_and_detects_a_missing_end(size_bytes, is_random):
    def read(payload):
        return read_in_steps(empty_source_for(payload, None, True), payload, lambda: None)

    payload = bloom_payload(size_bytes, is_random)
    assert dump(read(payload)) == payload
    cut = payload[:-11] + payload[-10:-8]
    with pytest.raises(BadPayload):
        read(cut + crc64(cut).to_bytes(8, "little"))
