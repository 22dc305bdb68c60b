"""Vector sets inside the server: graph building, paused searches, memory, filters and bad input.

`tests/differential/test_vector_sets.py` compares the replies with those of Redis.
"""

from __future__ import annotations

import gc
import itertools
import sys
import tracemalloc
import weakref
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.vector_sets import exported_graph
from redoubt.data.vector_sets.filters import Filter
from redoubt.data.vector_sets.shape import Q8, Element, Shape
from redoubt.data.vector_sets.value import VectorSet
from redoubt.data.work import finish
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.snapshot.forkless import CATCH_UP_US
from redoubt.resp.replies import OK, CommandError, ErrorReply, encode_command
from testbed.processes import ServerProcess, free_port, server_command, until
from tests.redoubt.data.knn.test_vector_memory import Budget
from tests.redoubt.harness import Harness

COUNT = 1200
VECTORS = np.random.default_rng(1).normal(size=(2 * COUNT, 8)).astype(np.float32)


def addition(number, key=b"v"):
    options = b'%d NOQUANT EF 30 SETATTR {"n":%d}' % (number, number)
    return [b"VADD", key, b"FP32", VECTORS[number].tobytes(), *options.split()]


def nearest(query, numbers):
    ranked = sorted(numbers, key=lambda one: -VECTORS[one] @ VECTORS[query] / np.linalg.norm(VECTORS[one]))
    return [b"%d" % number for number in ranked[:10]]


def pending(client):
    return int(client.info("search")["search_pending_vectors"])


@pytest.fixture
def client():
    return Harness("--enable-debug-command", "yes").connect()


@pytest.fixture
def filled(client):
    client.send(b"".join(encode_command(addition(number)) for number in range(COUNT)))
    return client


def test_added_copied_and_loaded_sets_get_a_graph_without_any_query(filled):
    for line in ("PING", "DEBUG RELOAD", "COPY v copy"):
        filled.ask(*line.split())
        assert (pending(filled), filled.ask("VSIM", "v", "ELE", 5)) == (COUNT, nearest(5, range(COUNT)))
        filled.harness.advance(150)  # the next tick, and the steps that adopt a stored graph
        assert (pending(filled), filled.ask("VSIM", "v", "ELE", 5, "EF", 40)) == (0, nearest(5, range(COUNT)))
    assert nearest(5, range(COUNT))[1] in filled.ask("VLINKS", "v", 5)[-1]


def test_the_links_of_a_small_set_are_the_nearest_elements(client):
    client.pipeline(*(f"VADD v VALUES 2 {vector}" for vector in ("1 0 a", "-1 0 c", "0 1 b")))
    assert client.ask("VLINKS", "v", "a", "WITHSCORES") == [[b"b", b"0.5", b"c", b"0"]]


def test_filters_of_any_selectivity_find_the_nearest_matches(filled):
    filled.harness.advance(100)
    for step in (2, 30, 500):
        found = filled.ask("VSIM", "v", "ELE", 5, "FILTER", f".n % {step} == 0")
        assert found == nearest(5, range(0, COUNT, step))


@pytest.mark.parametrize(("change", "expected"), [("VREM v 5", [b"6"]), ("UNLINK v", [b"5", b"6"])])
def test_a_long_search_lets_other_clients_change_its_set(filled, change, expected):
    other = filled.harness.connect()
    other.ask("VSETATTR", "v", 7, " " * (2 << 20))  # makes the set large enough to be freed lazily
    filled.replies()
    slow_filter = b".n in [5, 6]".ljust(5000)
    assert filled.send(encode_command([b"VSIM", b"v", b"ELE", b"5", b"FILTER", slow_filter])) == b""
    assert other.ask(*change.split()) == other.ask(*addition(COUNT)) == 1
    for _ in range(50):
        other.session.db.release(16)
    filled.harness.advance(100)
    assert filled.replies() == [expected]


def test_no_search_holds_the_server_without_a_limit(filled):
    search = [b"VSIM", b"v", b"ELE", b"5", b"FILTER", b".n == -1".ljust(5000), b"NOTHREAD"]
    filled.replies()
    assert filled.send(encode_command(search)) == b""
    filled.harness.advance(100)
    assert filled.replies() == [[]]
    filled.session.state.search.scheduler.clock_us = itertools.count(10_000, 10_000).__next__
    filled.ask("MULTI")
    filled.ask(*search)
    assert filled.ask("EXEC") == [ErrorReply(b"Timeout limit was reached")]


def test_removal_lowers_the_used_memory_and_deletion_frees_the_set(filled):
    keyspace = filled.session.db
    filled.harness.advance(100)
    before = keyspace.value_bytes
    filled.pipeline(*(f"VREM v {number}" for number in range(10, COUNT)))
    filled.harness.advance(200)
    assert not keyspace.get(b"v").members.store.table.graphs
    assert keyspace.value_bytes == keyspace.get(b"v").members.size_bytes() < before / 2
    store = weakref.ref(keyspace.get(b"v").members.store)
    gc.disable()
    try:
        filled.pipeline("VSIM v ELE 1", "DUMP v", "DEL v")
        assert (keyspace.value_bytes, store()) == (0, None)
    finally:
        gc.enable()


def test_a_snapshot_without_memory_for_the_links_has_all_vectors_and_a_chain(filled, monkeypatch):
    monkeypatch.setattr(exported_graph, "UNCHECKED_BYTES", 0)
    filled.session.state.graph_builder.budget = Budget(0)
    filled.ask("VREM", "v", "2")
    members = filled.session.db.get(b"v").members
    graph = exported_graph.ExportedGraph(members, members.store.ids())
    finish(graph.build())
    assert [list(graph.pop(node)[0]) for node in (0, 1, 3, COUNT - 1)] == [[1], [0, 3], [1, 4], [COUNT - 2]]
    assert filled.ask("RESTORE", "w", "0", filled.ask("DUMP", "v")) == OK
    assert filled.ask("DEBUG", "DIGEST-VALUE", "w") == filled.ask("DEBUG", "DIGEST-VALUE", "v")


def test_a_snapshot_that_must_catch_up_does_not_derive_all_links_at_once(filled):
    harness = filled.harness
    filled.ask("CONFIG", "SET", "maxmemory", int(filled.info("memory")["used_memory"]) + 100_000)
    harness.node.state.latency.clock_us = itertools.count(0, CATCH_UP_US // 10).__next__
    filled.ask("BGSAVE")
    file = harness.node.dump.background.file
    filled.pipeline(*[f"VREM v {number}" for number in range(1, COUNT)])
    harness.advance(3)
    assert file.size_bytes < 1000 and file.snapshot.held_bytes > 100_000
    harness.advance(3000)
    assert Harness(files=harness.files).connect().ask("VCARD", "v") == COUNT


@pytest.mark.parametrize(("sets", "elements"), [(200, 1), (1, 500)])
def test_the_accounted_memory_is_the_allocated_memory(client, sets, elements):
    client.ask(*addition(0))
    keyspace = client.session.db
    before = keyspace.value_bytes
    tracemalloc.start()
    try:
        for number in range(sets * elements):
            client.ask(*addition(number, b"%d" % (number % sets)))
        allocated = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert keyspace.value_bytes - before == pytest.approx(allocated, rel=0.2)


@given(st.floats(0, 4, width=32))
def test_every_q8_component_is_stored_exactly(peak):
    element = Element(b"a", b"", bytes(range(256)), np.float32([1, peak]).tobytes())
    vector_set = VectorSet(Shape(256, Q8, 16, 0))
    vector_set.put(element)
    assert list(vector_set.members) == [element]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("VADD v VALUES 2 1 inf a", b"not a finite"),
        ("VADD v VALUES 2 3e38 3e38 a", b"not a finite"),
        ("VADD v REDUCE 2 VALUES 2 1e39 1e39 a", b"not a finite"),
        pytest.param(f"VADD v REDUCE 5000 FP32 {'a' * 20_000} a", b"REDUCE is limited", id="projection"),
        ("VLOAD v 0 1 16 0 a {} xy 12345678", b"invalid"),
        ("VLOAD v 3 1 16 0 a {} xy 12345678", b"a vector of 2 bytes"),
    ],
)
def test_a_refused_vector_creates_no_key(client, line, cause):
    assert cause in client.ask(*line.split()).text
    assert client.ask("EXISTS", "v") == 0


def test_a_damaged_payload_is_refused_or_gives_a_usable_set(client):
    client.pipeline("VADD v REDUCE 2 VALUES 2 1 2 a SETATTR {}", "VADD v REDUCE 2 VALUES 2 3 1 c")
    intact = client.ask("DUMP", "v")[:-8]
    for position in range(10, len(intact) - 2):
        for mask in (0x02, 0x40, 0xFF):
            body = intact[:position] + bytes([intact[position] ^ mask]) + intact[position + 1 :]
            reply = client.ask("RESTORE", "v", 0, body + crc64(body, 0).to_bytes(8, "little"), "REPLACE")
            assert reply == OK or b"internal" not in reply.text
            assert len(client.ask("VSIM", "v", "VALUES", 2, 1, 1)) == 2


TOKENS = [
    *b"""( ) [ ] , ! not and || == < in + - * / % ** .a .b . 0 -1 1e999 null " ' \\ 'x' \xff""".split(),
    b" ",
]


@given(st.lists(st.sampled_from(TOKENS)).map(b"".join) | st.binary(), st.binary(max_size=9))
def test_any_filter_evaluates_or_is_a_syntax_error(expression, attributes):
    try:
        parsed = Filter(expression)
    except CommandError as error:
        assert error.text.startswith(b"ERR syntax error in FILTER expression near: ")
        return
    negated, complete = Filter(b"not (%b)" % expression), b'{"a":[{}],"b":"1","":0}'
    for text in (attributes, complete):
        assert not (parsed.matches(text) and negated.matches(text))
    assert b"." in expression or parsed.matches(complete) != negated.matches(complete)


def test_filters_may_nest_deeply_but_have_a_length_limit():
    assert Filter(b"!(" * 5000 + b'.a == "x\\"y"' + b")" * 5000).matches(b'{"a":"x\\"y"}')
    with pytest.raises(CommandError, match="longer than 65536 bytes"):
        Filter(b"1+" * 40_000 + b"1")


@pytest.mark.process
def test_a_real_server_forks_while_it_builds_and_keeps_its_file_without_the_libraries():
    limited = ["prlimit", f"--as={2 << 30}", *server_command()]
    server = ServerProcess(limited, ("--snapshot-mode", "fork", "--memory-limit", "1gb"), free_port())
    try:
        with closing(server.connect()) as client:
            for number in range(2 * COUNT):
                assert client.ask(*addition(number), "EF", 300) == 1
                if number % 50 == 0:
                    assert client.ask("VSIM", "v", "ELE", number // 2, "EF", 30)[0] == b"%d" % (number // 2)
            assert not isinstance(client.ask("BGSAVE"), ErrorReply)
            until(lambda: b"rdb_bgsave_in_progress:0\r\n" in client.ask("INFO", "persistence"))
            assert b"rdb_changes_since_last_save:0\r\n" in client.ask("INFO", "persistence"), server.log()
        server.kill()
        server.start()
        with closing(server.connect()) as client:
            until(lambda: client.ask("VCARD", "v") == 2 * COUNT)
            assert client.ask("VSIM", "v", "ELE", 5) == nearest(5, range(2 * COUNT))
        assert server.terminate() == 0 and "swig" not in server.log()

        file = Path(server.directory, "dump.rdb")
        saved = file.read_bytes()
        script = "import sys, redoubt.launch; sys.modules['numpy'] = None; sys.exit(redoubt.launch.server())"
        server.command[: len(limited)] = [sys.executable, "-c", script]
        with pytest.raises(AssertionError, match=r"pip install 'redoubt\[search\]'"):
            server.start()
        assert file.read_bytes() == saved
        file.unlink()
        server.start()
        with closing(server.connect()) as client:
            assert b"pip install 'redoubt[search]'" in client.ask(*addition(0)).text
    finally:
        server.clean()


@pytest.mark.parametrize(("quantization", "is_valid"), [("BIN", True), ("NOQUANT", True), ("Q8", False)])
def test_a_payload_may_have_nan_in_the_scale_that_redis_leaves_uninitialized(client, quantization, is_valid):
    client.ask("VADD", "v", "VALUES", 2, 3, 4, "a", quantization)
    client.harness.node.state.keyspaces[0].peek(b"v", 0).members.scales[4:8] = b"\xff" * 4
    with np.errstate(invalid="ignore"):
        payload = client.ask("DUMP", "v")
    assert (client.ask("RESTORE", "copy", 0, payload) == OK) == is_valid
