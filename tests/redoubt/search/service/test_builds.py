"""An index counts as built only with its vector graphs, and a rebuild is distinguished from a backfill."""

import struct
from random import Random

from redoubt.interfaces import RunInThread
from redoubt.search.service.live_index import PENDING_VECTORS_MAX
from tests.redoubt.harness import Harness
from tests.redoubt.search.service.items import client_of, described

CREATE = "FT.CREATE items SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2"
COUNT = 2 * PENDING_VECTORS_MAX


class SlowThreads(Harness):
    """A server whose worker threads finish nothing while `held` is a list."""

    held = None

    def fulfil(self, effect):
        if self.held is not None and isinstance(effect, RunInThread):
            self.held.append(effect)
        else:
            super().fulfil(effect)

    def release(self):
        held, self.held = self.held, None
        for effect in held:
            self.fulfil(effect)
        self.advance(2000)


def add(client, first):
    random = Random(first)
    for n in range(first, first + COUNT):
        client.ask("HSET", f"item:{n}", "v", struct.pack("4f", n, *(random.random() for _ in range(3))))


def counts(client):
    status = dict(client.session.state.search.build_status())
    return described(client)[b"indexing"], status["indexes-building"], status["indexes-rebuilding"]


def test_a_build_ends_with_its_graph_and_queries_do_not_wait_for_the_graph():
    first = SlowThreads()
    client = client_of(first)
    add(client, 0)
    first.held = []
    client.run(CREATE)
    first.advance(1000)
    assert counts(client) == (1, 1, 0)
    first.release()
    assert counts(client) == (0, 0, 0)

    client.pipeline("CONFIG SET search-save-indexes no", "SAVE")
    restarted = SlowThreads(files=first.files)
    restarted.held = []
    restarted.advance(1000)
    client = client_of(restarted)
    assert counts(client) == (1, 1, 1) and described(client)[b"num_docs"] == COUNT
    assert dict(client.session.state.search.build_status())["indexing-ms"] >= 500
    near = struct.pack("4f", 700, 0.5, 0.5, 0.5)
    reply = client.ask(
        "FT.SEARCH", "items", "*=>[KNN 1 @v $q]", "PARAMS", 2, "q", near, "NOCONTENT", "DIALECT", 2
    )
    assert reply == [1, b"item:700"]
    restarted.release()
    assert counts(client) == (0, 0, 0)

    restarted.held = []
    add(client, COUNT)
    restarted.advance(1000)
    assert int(client.info("search")["search_pending_vectors"]) > PENDING_VECTORS_MAX
    assert counts(client) == (0, 0, 0)
