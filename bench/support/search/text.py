"""Queries with many matches and a restart, beside RediSearch and tantivy. Then queries on three shards."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from bench.support.search import corpus
from bench.support.search.node import (
    REDISEARCH,
    ROUNDS,
    Command,
    Node,
    alternating_ms,
    running,
    running_redisearch,
)
from bench.support.search.rows import Row
from redoubt.cluster.slots import SLOTS, key_slot
from testbed.client_libraries import python_with
from testbed.processes import until

TANTIVY: Final = "0.27.0"
_REDUCERS: Final = ("REDUCE", "COUNT", 0, "REDUCE", "AVG", 1, "@price")
GROUPING: Final = ("FT.AGGREGATE", "docs", "*", "GROUPBY", 1, "@category", *_REDUCERS)
RESTART_ROUNDS: Final = 3
SHARDS: Final = 3
SHARDED_QUERIES: Final = 100


def search(query: str, *options: str) -> Command:
    return ("FT.SEARCH", "docs", query, "NOCONTENT", *options)


def fill(node: Node, count: int) -> None:
    node.ask("FT.CREATE", "docs", *corpus.SCHEMA)
    node.load([b"HSET", key, *fields] for key, fields in corpus.documents(count))
    node.settle()


@contextmanager
def filled_peer(count: int) -> Iterator[Node]:
    with running_redisearch() as peer:
        peer.ask("FT.CREATE", "docs", *corpus.SCHEMA)
        peer.load(
            [b"FT.ADD", b"docs", key, b"1", b"FIELDS", *fields] for key, fields in corpus.documents(count)
        )
        yield peer


def beside_peers(ours: Node, peer: Node, count: int) -> Iterator[Row]:
    """Compare a filled server with the peers."""
    words, phrases = corpus.common_terms()
    work: dict[str, Sequence[Command]] = {
        "Two words with `SCORER TFIDF`": [
            search(" ".join(words[n : n + 2]), "SCORER", "TFIDF") for n in range(5)
        ],
        "`GROUPBY` with COUNT and AVG": [GROUPING],
        "A common phrase": [search(f'"{phrase}"') for phrase in phrases],
        "`SORTBY` a sortable tag": [search("*", "SORTBY", "category", order) for order in ("ASC", "DESC")],
    }
    for name, queries in work.items():
        matches = median([ours.ask(*query)[0] for query in queries]) if queries[0] != GROUPING else count
        own_ms, peer_ms = alternating_ms([(ours, queries), (peer, queries)])
        yield Row(f"{name}, {matches:,.0f} matches", own_ms, peer_ms, "ms", REDISEARCH, has_peer=True)
    yield from _beside_tantivy(ours, count, words)


def restarts(ours: Node, peer: Node) -> Iterator[Row]:
    """Restart both servers in turns."""
    query = search(corpus.common_terms()[0][0], "WITHSCORES")
    before = ours.ask(*query)
    rounds = [(ours.restart_s(query), peer.restart_s(query)) for _ in range(RESTART_ROUNDS)]
    assert ours.ask(*query) == before
    own_s, peer_s = map(median, zip(*rounds, strict=True))
    yield Row("Restart until text queries work", own_s, peer_s, "s", REDISEARCH, has_peer=True)


def _beside_tantivy(ours: Node, count: int, words: list[str]) -> Iterator[Row]:
    command = [python_with(f"tantivy=={TANTIVY}"), "-I", str(Path(__file__).with_name("tantivy_peer.py"))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as peer:
        assert peer.stdin is not None and peer.stdout is not None
        peer.stdin.writelines(passage + b"\n" for passage in corpus.passages(count))
        peer.stdin.write(b"\n")
        for name, size in (("A common word", 1), ("Any of eight words", 8)):
            groups = [words[first : first + size] for first in range(5)]
            queries, rounds = [search("|".join(group)) for group in groups], []
            for _ in range(ROUNDS):
                peer.stdin.write(json.dumps([" OR ".join(group) for group in groups]).encode() + b"\n")
                peer.stdin.flush()
                peer_ms = float(peer.stdout.readline())
                rounds.append((ours.round_ms(queries), peer_ms))
            own_ms, peer_ms = map(median, zip(*rounds, strict=True))
            matches = median([ours.ask(*query)[0] for query in queries])
            yield Row(
                f"{name}, {matches:,.0f} matches",
                own_ms,
                peer_ms,
                "ms",
                f"tantivy {TANTIVY[:-2]}",
                has_peer=True,
            )


def on_shards(command: list[str], single: Node, count: int) -> Iterator[Row]:
    """Compare three shards with a filled server."""
    words, random = corpus.common_terms()[0], Random(3)
    text = [search("|".join(random.sample(words, 2)), "WITHSCORES") for _ in range(SHARDED_QUERIES)]
    work: dict[str, Sequence[Command]] = {
        "any of two words": text,
        "a tag": [search(f"@category:{{category{n}}}") for n in range(corpus.CATEGORIES)],
        "`GROUPBY`": [GROUPING],
    }
    with ExitStack() as stack:
        shards = [stack.enter_context(running(command, "--cluster-enabled", "yes")) for _ in range(SHARDS)]
        _form(shards)
        shards[0].ask("FT.CREATE", "docs", *corpus.SCHEMA)
        for number, shard in enumerate(shards):
            own = (pair for pair in corpus.documents(count) if key_slot(pair[0]) * SHARDS // SLOTS == number)
            shard.load([b"HSET", key, *fields] for key, fields in own)
            shard.settle()
        # Scores are compared instead of keys, because the order of a tie is unspecified.
        equal = sum(shards[0].ask(*query)[2::2] == single.ask(*query)[2::2] for query in text)
        yield Row("Three shards, queries with the same first 10 scores", equal, len(text), "", "one server")
        for name, queries in work.items():
            rounds = []
            for _ in range(ROUNDS):
                before_s = sum(shard.cpu_s() for shard in shards)
                shards[0].round_ms(queries)
                total_ms = (sum(shard.cpu_s() for shard in shards) - before_s) * 1000 / len(queries)
                rounds.append((total_ms, single.round_ms(queries)))
            total_ms, single_ms = map(median, zip(*rounds, strict=True))
            yield Row(f"Three shards together, {name}", total_ms, single_ms, "ms", "one server")


def _form(shards: list[Node]) -> None:
    for number, shard in enumerate(shards):
        shard.ask("CLUSTER", "ADDSLOTS", *[slot for slot in range(SLOTS) if slot * SHARDS // SLOTS == number])
        shard.ask("CLUSTER", "MEET", "127.0.0.1", shards[0].server.port)
    until(lambda: all(b"cluster_state:ok" in shard.ask("CLUSTER", "INFO") for shard in shards))
