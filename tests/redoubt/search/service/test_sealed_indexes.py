"""A sealed image spares the reading of keys, and still gives the index that a build from the keys gives."""

import json
from random import Random

import pytest

from redoubt.persist.replay.markers import INDEX_IMAGE_FIELD
from redoubt.persist.snapshot.forkless import begin_snapshot
from redoubt.search.index import image, seal, sorted_numbers, tokenizer
from redoubt.search.service.live_index import LiveIndex
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, follow
from tests.redoubt.search.service.items import client_of, described
from tests.redoubt.search.service.test_stored_indexes import DUMP, Contents

COUNT = 200
FIELDS = {
    "title": "TEXT SORTABLE",
    "color": "TAG SORTABLE INDEXMISSING INDEXEMPTY",
    "price": "NUMERIC INDEXMISSING",
    "rank": "NUMERIC SORTABLE NOINDEX",
    "place": "GEO",
}
CREATE = {
    "HASH": "FT.CREATE items PREFIX 1 item: SCHEMA " + " ".join(f"{a} {b}" for a, b in FIELDS.items()),
    "JSON": "FT.CREATE items ON JSON SCHEMA " + " ".join(f"$.{a} AS {a} {b}" for a, b in FIELDS.items()),
}
QUERIES = [
    "w1|w7", "'@color:{c1}'", "'@color:{c2|c150}'", "'@color:{\"\"}'", "'ismissing(@color)'",
    "'ismissing(@price)'", "'@price:[3 20]'", "'@price:[-inf +inf]'", "'@place:[5 5 400 km]'",
]  # fmt: skip
COUNTS = (b"num_docs", b"num_terms", b"num_records", b"indexing")


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(image, "DOCUMENTS_PER_RECORD", 8)
    for name, size in (("RUN_PAIRS", 32), ("_SAMPLE_PAIRS", 4), ("BLOCK_PAIRS_MAX", 16)):
        monkeypatch.setattr(sorted_numbers, name, size)


@pytest.fixture
def read(monkeypatch):
    """The keys that any index has read or verified."""
    keys, index_key, verify = set(), LiveIndex._index_key, LiveIndex._verify_batch
    monkeypatch.setattr(LiveIndex, "_index_key", lambda live, key: keys.add(key) or index_key(live, key))
    monkeypatch.setattr(
        LiveIndex, "_verify_batch", lambda live, some: keys.update(some) or verify(live, some)
    )
    return keys


def write(client, random, number, kind="HASH", is_plain=True):
    """A document that is not plain may have values that an image omits."""
    colors = [
        f"C{random.randrange(4 + number)}" for _ in range(random.choice((1, 1, 3, 3 if is_plain else 30)))
    ]
    prices = [random.randrange(30) for _ in range(1 if is_plain else random.choice((1, 2)))]
    fields = {
        "title": " ".join(
            f"w{random.randrange(40)}" for _ in range(3 if is_plain else random.choice((3, 200)))
        ),
        "color": random.choice(("", *[",".join(colors) if kind == "HASH" else colors] * 5)),
        "price": prices[0] if kind == "HASH" else prices,
        "rank": random.randrange(1000),
        "place": f"{random.randrange(10)},{random.randrange(10)}",
    }
    fields = {name: value for name, value in fields.items() if name == "rank" or random.random() < 0.8}
    client.ask("DEL", key := f"item:{number}")
    if kind == "JSON":
        client.ask("JSON.SET", key, "$", json.dumps(fields))
    else:
        client.ask("HSET", key, *[word for pair in fields.items() for word in pair])


def change(client, random, kind="HASH"):
    number, share = random.randrange(COUNT + 20), random.random()
    if share < 0.6:
        write(client, random, number, kind, is_plain=False)
    elif share < 0.7 and kind == "HASH":
        client.ask("HSET", f"item:{number}", "price", random.randrange(30))
    else:
        client.run(random.choice(("DEL item:{}", "DEL item:{}", "PERSIST item:{}")).format(number))


def filled(server, kind="HASH", is_plain=True):
    client, random = client_of(server), Random(1)
    client.run(CREATE[kind])
    for number in range(COUNT):
        write(client, random, number, kind, is_plain)
    client.ask("DEL", *[f"item:{number}" for number in range(0, COUNT, 30)])
    server.advance(500)
    return client


def answers(client):
    client.harness.advance(1000)
    found = [
        sorted(client.run(f"FT.SEARCH items {one} NOCONTENT LIMIT 0 999 DIALECT 3")[1:]) for one in QUERIES
    ]
    found += [client.run(f"FT.AGGREGATE items * SORTBY 2 @{name} ASC MAX 999") for name in list(FIELDS)[:4]]
    return [*found, *map(described(client).get, COUNTS)]


def restarted(client, *directives):
    return client_of(Harness(*directives, files=dict(client.harness.files)))


@pytest.mark.parametrize("kind", CREATE)
@pytest.mark.parametrize("route", ["RDB", "AOF", "full sync"])
def test_a_load_reads_no_key(read, route, kind):
    network, directives = Network(), ("--appendonly", "yes" if route == "AOF" else "no")
    client = filled(network.add(1, *directives), kind)
    expected = answers(client)
    client.run("BGREWRITEAOF" if route == "AOF" else "SAVE")
    client.harness.advance(500)
    read.clear()
    if route == "full sync":
        follow(network, replica := network.add(2), 1)
    loaded = client_of(replica) if route == "full sync" else restarted(client, *directives)
    assert (answers(loaded), read) == (expected, set())
    assert all(expected[: len(QUERIES)])


@pytest.mark.parametrize("kind", CREATE)
@pytest.mark.parametrize("seed", range(4))
def test_a_seal_is_right_although_keys_change_throughout_the_snapshot(read, seed, kind):
    client, random, chunks = filled(Harness(), kind, is_plain=False), Random(seed), []
    client.pipeline(*[f"HSET item:{number} price 4" for number in range(0, COUNT, 30) if kind == "HASH"])
    snapshot = begin_snapshot(client.session.state)
    while not snapshot.is_done:
        if random.random() < 0.5:
            change(client, random, kind)
            client.harness.advance(random.choice([0, 0, 100]))
        snapshot.write_next()
        chunks += snapshot.take()
    read.clear()
    restored = client_of(Harness(files={DUMP: b"".join(chunks)}))
    found, contents = answers(restored), Contents(b"".join(chunks))
    assert 0 < len(read) < len(contents.entries)
    built, verified = contents.loaded([]), contents.loaded(contents.pieces)
    assert found == answers(built) == answers(verified)
    for one in (restored, built, verified):
        later = Random(seed)
        for _ in range(COUNT):
            change(one, later, kind)
    assert answers(restored) == answers(built) == answers(verified)


def test_keys_and_fields_still_expire(read):
    client = filled(Harness())
    client.pipeline("EXPIRE item:1 60", "HEXPIRE item:2 60 FIELDS 4 title color price place", "SAVE")
    client.harness.advance(500)
    client.run("SAVE")
    read.clear()
    loaded = restarted(client)
    before = answers(loaded)
    assert (before, read) == (answers(client), set())
    for one in (loaded, client):
        one.harness.advance(70_000)
    assert answers(loaded) == answers(client) != before


@pytest.mark.parametrize(
    ("tail", "is_trusted"),
    [
        (["HSET item:1 price 4", "DEL item:2", "HSET item:new title w1", "SET other 1"], True),
        ([f"HSET item:{number} price 4" for number in range(50)], False),
        (["SWAPDB 0 1", "HSET item:1 price 4"], False),
    ],
)
def test_the_commands_after_an_aof_base_are_indexed(read, monkeypatch, tail, is_trusted):
    monkeypatch.setattr(seal, "KEY_SET_BYTES_MAX", 2000)
    client = filled(Harness("--appendonly", "yes"))
    client.run("BGREWRITEAOF")
    client.harness.advance(500)
    client.pipeline(*tail)
    expected = answers(client)
    read.clear()
    assert answers(restarted(client, "--appendonly", "yes")) == expected
    assert read == {b"item:1", b"item:2", b"item:new"} if is_trusted else len(read) > COUNT / 2


def test_a_save_covers_the_writes_that_are_not_indexed_yet(read):
    client = filled(Harness())
    client.pipeline("DEL item:1", "HSET item:2 price 4", "HSET item:new price 4", "SAVE")
    expected = answers(client)
    read.clear()
    assert (answers(restarted(client)), read) == (expected, {b"item:1", b"item:2", b"item:new"})


def test_a_write_before_the_index_is_created_is_indexed():
    client = filled(Harness())
    client.run("SAVE")
    loaded = restarted(client)
    for one in (client, loaded):
        one.pipeline("DEL item:1", "HSET item:new price 4")
    assert answers(loaded) == answers(client)


@pytest.mark.parametrize("directives", [(), ("--rdbchecksum", "no")])
def test_a_seal_does_not_cover_other_keys(directives):
    """A tool has changed a value of the file, and has kept the rest."""
    client = filled(Harness("--rdbcompression", "no", *directives))
    client.run("HSET item:1 title w99")
    client.harness.advance(500)
    client.run("SAVE")
    keys, marker, images = client.harness.files[DUMP].partition(INDEX_IMAGE_FIELD)
    loaded = client_of(Harness(files={DUMP: keys.replace(b"w99", b"w98") + marker + images[:-8] + bytes(8)}))
    loaded.harness.advance(1000)
    assert [loaded.run(f"FT.SEARCH items {word} NOCONTENT") for word in ("w99", "w98")] == [
        [0],
        [1, b"item:1"],
    ]


def test_the_seal_of_another_snapshot_is_not_trusted():
    client, random = filled(Harness()), Random(2)
    client.run("SAVE")
    outdated = Contents(client.harness.files[DUMP]).pieces
    for _ in range(COUNT):
        change(client, random)
    client.run("SAVE")
    assert answers(Contents(client.harness.files[DUMP]).loaded(outdated)) == answers(client)


@pytest.mark.parametrize("cause", ["other rules", "an invalid document", "a backfill"])
def test_all_keys_are_read_if_the_index_may_lack_something(read, monkeypatch, cause):
    client = filled(Harness())
    if cause == "an invalid document":
        client.run("HSET item:1 price none")
    expected = answers(client)
    client.run("SAVE")
    if cause == "other rules":
        monkeypatch.setattr(tokenizer, "RULES_VERSION", tokenizer.RULES_VERSION + 1)
        tokenizer.rules_of.cache_clear()
    elif cause == "a backfill":
        client = restarted(client)
        client.pipeline("FT.INFO items", "SAVE")
    read.clear()
    try:
        assert answers(restarted(client)) == expected and len(read) > COUNT / 2
    finally:
        tokenizer.rules_of.cache_clear()
