"""JSON commands are answered or refused within the memory budget, and a refused write changes nothing."""

from __future__ import annotations

import json

import pytest

from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client, Harness
from tests.redoubt.replication.network import pair
from tests.redoubt.traced_memory import budget_of, names_the_limit

MIB = 1 << 20
# The distance between the levels of reads and writes.
WRITE_BYTES = 2 * MIB
LONG = json.dumps("x" * 100_000)
DOCUMENT = json.dumps(
    {"texts": ["x" * 1000] * 400, "numbers": [10] * 15_000, "lists": [[]] * 400, "objects": [{}] * 400}
)


def with_document(*directives: str) -> Client:
    client = Harness("--enable-debug-command", "yes", *directives).connect()
    assert client.ask("JSON.SET", "k", "$", DOCUMENT) == OK
    client.ask("EVAL", "return 1", 0)  # loads Lua before the measurement
    return client


@pytest.mark.parametrize(
    "words",
    [
        ("JSON.GET", "k", "INDENT", " " * 10_000, "$.lists"),
        ("JSON.GET", "k", "NEWLINE", " " * 10_000),
        ("JSON.GET", "k", *[f"$.texts[{first}:]" for first in range(8)]),
        ("JSON.MGET", *["k"] * 30, "$"),
        ("JSON.RESP", "k", "$['texts','texts','texts','texts','texts']"),
        ("JSON.TYPE", "k", "$.numbers[*,*,*]"),
        ("EVAL", "return #redis.call('JSON.RESP', 'k')", 0),
    ],
    ids=lambda words: " ".join(map(str, words))[:40],
)
def test_a_read_is_refused_before_it_crosses_the_budget(words):
    client = with_document()
    with budget_of(client, 2 * MIB, MIB):
        assert names_the_limit(client.ask(*words))


@pytest.mark.parametrize("path", ["$[?(@ == $[1])]", r'$..[?(@ =~ "\pL{77}")]'])
def test_a_filter_is_refused_before_it_crosses_the_budget(path):
    client = with_document()
    members = [(str(number), "x" * 1000) for number in range(400)]
    client.ask("JSON.SET", "k", "$", json.dumps([dict(members), dict(members[::-1])]))
    with budget_of(client, 2 * MIB, MIB):
        assert names_the_limit(client.ask("JSON.TYPE", "k", path))


def test_a_read_may_use_its_whole_budget():
    client = with_document()
    with budget_of(client, 6 * MIB, MIB):
        assert len(client.ask("JSON.MGET", *["k"] * 4, "$")) == 4
        assert names_the_limit(client.ask("JSON.MGET", *["k"] * 30, "$"))


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("path", [".", "$", "$.*"])
def test_the_resp_form_of_a_large_value_is_that_of_a_script(resp, path):
    client = Harness().connect()
    members = {f"né\n{number}": [number, "a\tb", True, {}] for number in range(300)}
    client.ask("JSON.SET", "k", "$", json.dumps({"object": members, "text": "x" * 5000, "array": [members]}))
    client.ask("HELLO", resp)
    script = f"redis.setresp({resp}); return redis.call('JSON.RESP', 'k', ARGV[1])"
    assert client.ask("JSON.RESP", "k", path) == client.ask("EVAL", script, 0, path)


def test_the_resp_form_and_a_filter_need_no_object_for_each_value():
    client = with_document()
    with budget_of(client, MIB, 0):
        assert client.ask("JSON.RESP", "k", ".numbers")[1:] == [10] * 15_000
        assert client.ask("JSON.GET", "k", "$.numbers[?(@>10)]") == b"[]"


MULTIPLYING = [
    ("JSON.STRAPPEND", "k", "$.texts[*]", LONG),
    ("JSON.SET", "k", "$.texts[*]", LONG),
    ("JSON.ARRAPPEND", "k", "$.lists[*]", LONG),
    ("JSON.ARRINSERT", "k", "$.lists[*]", 0, LONG),
    ("JSON.MERGE", "k", "$.objects[*]", f'{{"a":{LONG}}}'),
    ("JSON.MSET", "other", "$", "1", "k", "$.texts[*]", LONG),
]


@pytest.mark.parametrize("words", MULTIPLYING, ids=lambda words: words[0])
@pytest.mark.parametrize("limit", ["hard", "noeviction", "allkeys-lru"])
def test_a_write_that_multiplies_its_value_is_refused_before_any_change(words, limit):
    client = with_document(*([] if limit == "hard" else ["--maxmemory", "10mb", "--maxmemory-policy", limit]))
    digest = client.ask("DEBUG", "DIGEST")
    if limit == "hard":
        with budget_of(client, 7 * MIB, WRITE_BYTES):
            assert names_the_limit(client.ask(*words))
    else:
        assert client.ask(*words).text.endswith(b"exceeds maxmemory (10485760 bytes)")
    assert client.ask("DEBUG", "DIGEST") == digest
    assert not isinstance(client.ask(*[str(word).replace("[*]", "[:20]") for word in words]), ErrorReply)


def test_a_replica_applies_a_write_that_it_would_refuse():
    network, master, replica = pair()
    writer, reader = master.connect(), replica.connect()
    writer.ask("JSON.SET", "k", "$", DOCUMENT)
    reader.ask("CONFIG", "SET", "maxmemory", "2mb")
    assert writer.ask("JSON.SET", "k", "$.texts[:50]", LONG) == OK
    network.run(200)
    assert reader.ask("JSON.STRLEN", "k", "$.texts[49]") == [100_000]


def test_the_growth_of_all_documents_of_a_command_counts():
    client = with_document("--maxmemory", "10mb")
    client.ask("COPY", "k", "copy")
    reply = client.ask("JSON.MSET", "k", "$.texts[:60]", LONG, "copy", "$.texts[:60]", LONG)
    assert reply.text.endswith(b"exceeds maxmemory (10485760 bytes)")


@pytest.mark.parametrize(
    "text", ['"%s"' % ("x" * 3 * MIB), '["%s"]' % ("x" * 3 * MIB)], ids=["root", "nested"]
)
def test_parsing_is_refused_before_it_crosses_the_budget(text):
    client = Harness().connect()
    with budget_of(client, 6 * MIB, 10 * MIB):
        assert names_the_limit(client.ask("JSON.SET", "k", "$", text))
    assert client.ask("DBSIZE") == 0
