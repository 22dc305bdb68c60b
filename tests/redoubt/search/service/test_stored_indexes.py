"""An index that starts from its image in a snapshot equals an index that is built from the keys."""

from __future__ import annotations

import struct
import sys
from pathlib import Path
from random import Random
from typing import Any
from zlib import crc32

import pytest

from redoubt.data.knn import store
from redoubt.data.knn.insertion import Insertion
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.replay.markers import INDEX_IMAGE_FIELD
from redoubt.persist.snapshot.forkless import begin_snapshot
from redoubt.search.index import image, text_index, tokenizer
from redoubt.search.index.index import Index
from redoubt.search.service import stored_indexes
from testbed.preloaded import server_process
from testbed.process_cluster import ask
from testbed.processes import redis_process
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, follow
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import client_of, described

DUMP = "/data/dump.rdb"
COUNT = 300
CREATE = (
    "FT.CREATE items SCORE_FIELD rank SCHEMA title TEXT WEIGHT 2 SORTABLE body TEXT INDEXMISSING color TAG "
    "price NUMERIC area GEOSHAPE FLAT v VECTOR HNSW 8 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2 M 4"
)
WORDS = ["run", "runs", "running", "cat", "cats", *[f"w{n}" for n in range(400)]]
QUERIES = [
    "run", "cats|w1|w17", "w3*", '"run cat"', "'\"run runs\"'", "@title:running", "'ismissing(@body)'",
    "'run w0' SCORER TFIDF", "'@price:[0 50] @color:{c1}'",
    "'@area:[WITHIN $p]' PARAMS 2 p 'POLYGON((0 0,0 9,9 9,9 0,0 0))'",
]  # fmt: skip


@pytest.fixture(autouse=True)
def small_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "GRAPH_VECTORS_MIN", 50)
    monkeypatch.setattr(image, "DOCUMENTS_PER_RECORD", 16)
    monkeypatch.setattr(image, "WORDS_PER_RECORD", 16)
    monkeypatch.setattr(stored_indexes, "PIECE_BYTES", 1500)


@pytest.fixture(params=["by document", "in batches"])
def verification(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also run a test on an index without the options that rule out batches."""
    if request.param == "in batches":
        plain = CREATE.replace("SCORE_FIELD rank ", "").replace("area GEOSHAPE FLAT ", "")
        monkeypatch.setattr(sys.modules[__name__], "CREATE", plain)
        monkeypatch.setattr(sys.modules[__name__], "QUERIES", QUERIES[:-1])


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """Count the texts that are split into words, and the vectors that are inserted into graphs."""
    counts, split, done = {"texts": 0, "vectors": 0}, text_index.word_batches, Insertion.done

    def counted_split(*arguments: Any) -> Any:
        counts["texts"] += 1
        return split(*arguments)

    def counted_done(job: Insertion, *arguments: Any) -> None:
        counts["vectors"] += len(job.inserted_ids)
        done(job, *arguments)

    monkeypatch.setattr(text_index, "word_batches", counted_split)
    monkeypatch.setattr(Insertion, "done", counted_done)
    return counts


def write(client: SearchClient, random: Random, number: int) -> None:
    weights = [1 / rank for rank in range(1, len(WORDS) + 1)]
    fields = {
        name: " ".join(random.choices(WORDS, weights, k=size)) for name, size in (("title", 3), ("body", 9))
    }
    fields |= {"color": f"c{number % 3}", "price": number, "rank": str(random.random())}
    fields |= {
        "area": f"POINT({number % 20} 1)",
        "v": struct.pack("4f", *[random.random() for _ in range(4)]),
    }
    client.ask(
        "HSET", f"item:{number}", *[w for pair in fields.items() if random.random() < 0.9 for w in pair]
    )


def filled(server: Harness) -> SearchClient:
    client, random = client_of(server), Random(1)
    client.run(CREATE)
    for number in range(COUNT):
        write(client, random, number)
    client.ask("DEL", *[f"item:{number}" for number in range(0, COUNT, 100)])
    server.advance(500)
    return client


def answers(client: SearchClient) -> list[Any]:
    """Return everything that does not depend on document IDs or on the shape of a graph."""
    client.harness.advance(1000)
    found: list[Any] = []
    for query in QUERIES:
        total, *hits = client.run(f"FT.SEARCH items {query} NOCONTENT WITHSCORES LIMIT 0 999 DIALECT 3")
        found.append((total, sorted(zip(hits[::2], hits[1::2], strict=True))))
    found.append(client.run("FT.AGGREGATE items * SORTBY 2 @title ASC MAX 20"))
    found.append(nearest(client, 0.5, 999))
    return [*found, *map(described(client).get, (b"num_docs", b"num_terms", b"num_records", b"indexing"))]


def nearest(client: SearchClient, at: float, count: int, ef: int = 999) -> list[bytes]:
    query, blob = f"*=>[KNN {count} @v $q EF_RUNTIME {ef}]", struct.pack("4f", at, 1 - at, at * at, 0.5)
    return client.ask("FT.SEARCH", "items", query, "PARAMS", 2, "q", blob, "NOCONTENT", "DIALECT", 2)


class Contents(RdbSink):
    """An RDB file, which can be written again with other images."""

    def __init__(self, data: bytes) -> None:
        self.fields, self.pieces, self.entries = [], [], []
        RdbReader(DUMP, self).take(data)

    def field(self, name: bytes, text: bytes) -> None:
        self.pieces.append(text) if name == INDEX_IMAGE_FIELD else self.fields.append((name, text))

    def entry(self, database: int, *entry: Any) -> None:
        self.entries.append(entry)

    def loaded(self, pieces: list[bytes], *directives: str) -> SearchClient:
        writer = RdbWriter()
        writer.header(self.fields)
        for entry in self.entries:
            writer.entry(*entry)
        for piece in pieces:
            writer.packed_field(INDEX_IMAGE_FIELD, piece)
        writer.end()
        return client_of(Harness(*directives, files={DUMP: writer.take()}))


def saved(client: SearchClient) -> Contents:
    client.run("SAVE")
    return Contents(client.harness.files[DUMP])


@pytest.mark.parametrize("route", ["RDB", "AOF", "full sync", "during the backfill"])
@pytest.mark.usefixtures("verification")
def test_a_load_neither_splits_texts_nor_inserts_vectors(work: dict[str, int], route: str) -> None:
    network, directives = Network(), ("--appendonly", "yes" if route == "AOF" else "no")
    server = network.add(1, *directives)
    client = filled(server)
    expected, approximate = answers(client), [nearest(client, at / 9, 2, 2) for at in range(9)]
    work.update(texts=0, vectors=0)
    client.run("BGREWRITEAOF" if route == "AOF" else "SAVE")
    server.advance(500)
    restarted = network.add(2) if route == "full sync" else Harness(*directives, files=dict(server.files))
    if route == "full sync":
        follow(network, restarted, 1)
    elif route == "during the backfill":
        client_of(restarted).pipeline("FT.INFO items", "SAVE")
        restarted = Harness(files=restarted.files)
    client = client_of(restarted)
    assert answers(client) == expected
    assert [nearest(client, at / 9, 2, 2) for at in range(9)] == approximate
    assert work == {"texts": 0, "vectors": 0}


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("verification")
def test_an_image_is_right_although_the_index_changes_at_every_step(work: dict[str, int], seed: int) -> None:
    client, random, chunks = filled(Harness()), Random(seed), []
    snapshot = begin_snapshot(client.session.state)
    while not snapshot.is_done:
        snapshot.advance(1)
        chunks += snapshot.take()
        if INDEX_IMAGE_FIELD in chunks[-1]:
            number = random.randrange(COUNT + 20)
            write(client, random, number) if random.random() < 0.7 else client.ask("DEL", f"item:{number}")
            client.harness.advance(random.choice([1, 1, 100]))
    contents = Contents(b"".join(chunks))
    work.update(texts=0, vectors=0)
    restored = contents.loaded(contents.pieces)
    found = answers(restored)
    assert 0 < work["texts"] < COUNT and 0 < work["vectors"] < COUNT / 2
    built = contents.loaded([])
    assert found == answers(built)
    for one in (restored, built):
        for number in range(COUNT):
            write(one, Random(number), number) if number % 2 else one.ask("DEL", f"item:{number}")
    assert answers(restored) == answers(built)


@pytest.mark.usefixtures("verification")
def test_the_image_of_other_data_does_no_harm() -> None:
    client = filled(Harness())
    outdated = saved(client).pieces
    for number in range(COUNT // 2, 2 * COUNT, 2):
        write(client, Random(number), number)
    client.ask("DEL", *[f"item:{number}" for number in range(50)])
    assert answers(saved(client).loaded(outdated)) == answers(client)
    client.pipeline("FT.DROPINDEX items", CREATE.replace("WEIGHT 2", "WEIGHT 5"))
    assert answers(saved(client).loaded(outdated)) == answers(client)


@pytest.mark.parametrize("verification", ["in batches"], indirect=True)
def test_only_unusual_hashes_are_read_singly(verification: None, monkeypatch: pytest.MonkeyPatch) -> None:
    client = filled(Harness())
    outdated, put, keys = saved(client).pieces, Index.put, []
    client.pipeline("HSET item:1 price none", "HSET item:2 title cats", f"HSET item:3 color {'c1,' * 50}")
    client.pipeline("HEXPIRE item:4 5 FIELDS 2 title body", "EXPIRE item:5 5", "SET item:6 text")
    client.pipeline("HDEL item:7 v color price")
    contents = saved(client)
    monkeypatch.setattr(Index, "put", lambda index, key, value: keys.append(key) or put(index, key, value))
    restored = contents.loaded(outdated)
    restored.harness.advance(1000)
    assert sorted(keys) == [b"item:1", b"item:2", b"item:3", b"item:4"]
    assert answers(restored) == answers(client)
    for one in (restored, client):
        one.harness.advance(6000)
    assert answers(restored) == answers(client)
    client.pipeline("HSET item:8 v short", "HDEL item:9 title body")
    client.ask("HSET", "item:10", "v", b"\xff" * 16)
    assert answers(saved(client).loaded(outdated)) == answers(client)


def test_a_damaged_image_is_dropped(caplog: pytest.LogCaptureFixture) -> None:
    client = filled(Harness())
    contents, expected = saved(client), answers(client)
    pieces, at = contents.pieces, len(contents.pieces) // 2
    flipped = pieces[at][:-1] + bytes([pieces[at][-1] ^ 1])
    for middle in ([flipped, *pieces[at + 1 :]], pieces[at + 1 :], pieces[at - 1 :], []):
        caplog.clear()
        assert answers(contents.loaded(pieces[:at] + middle)) == expected
        assert "Index 'items' is built from its keys" in caplog.text


def test_an_image_that_does_not_fit_leaves_the_keys(caplog: pytest.LogCaptureFixture) -> None:
    contents = saved(filled(Harness()))
    client = contents.loaded(contents.pieces, "--maxmemory", "100000")
    assert client.ask("DBSIZE") == len(contents.entries)
    assert "the image does not fit in maxmemory" in caplog.text


def test_a_dropped_index_ends_its_image() -> None:
    client, chunks = filled(Harness()), []
    expected = answers(client)
    snapshot = begin_snapshot(client.session.state)
    while not snapshot.is_done:
        snapshot.advance(1)
        chunks += snapshot.take()
        if b"".join(chunks).count(INDEX_IMAGE_FIELD) >= 5:
            client.run("FT.DROPINDEX items")
            client.harness.advance(100)
    restarted = Harness(files={DUMP: b"".join(chunks)})
    assert answers(client_of(restarted)) == expected


@pytest.mark.differential
def test_redis_loads_a_file_with_images() -> None:
    with (
        server_process() as ours,
        redis_process("--enable-debug-command", "yes") as redis,
    ):
        for line in ("FT.CREATE items SCHEMA t TEXT", "HSET a t running", "FT.SEARCH items run", "SAVE"):
            ask(ours, *line.split())
        data = Path(ours.directory, "dump.rdb").read_bytes()
        Path(redis.directory, "dump.rdb").write_bytes(data)
        ask(redis, "DEBUG", "RELOAD", "NOSAVE")
        assert INDEX_IMAGE_FIELD in data and ask(redis, "HGETALL", "a") == [b"t", b"running"]


def test_other_words_need_another_version_of_the_rules() -> None:
    """If this fails, raise RULES_VERSION, or a restarted server would keep the previous words."""
    text = b" ".join(b"A%cb\\%cc" % (byte, byte) for byte in range(256)) + "Straße İZMİR e\u0301".encode()
    words = [word for batch in tokenizer.word_batches(text, b"english") for word in batch]
    assert (tokenizer.RULES_VERSION, crc32(b"\0".join(words))) == (1, 334920694)
