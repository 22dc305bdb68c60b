"""An HNSW graph: a segment of a store that keeps codes in numbered rows, and links each row to near rows.

A graph is shared with the worker thread: its codes can be read at any time, and its links only after
`wait_until_idle`. Only the event loop resizes a graph's memory, between two jobs. Drop every view of a graph
before the next pause or change.
"""

from __future__ import annotations

from array import array
from typing import Any, Final
from zlib import crc32

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.knn.codecs import Codec, Codes, Operand, pointer
from redoubt.data.knn.regions import Loan, Region
from redoubt.data.work import Work
from redoubt.interfaces import ThreadJob

# The ID of a graph row whose vector was removed. Searches skip the row until `compaction` frees the row.
MASKED: Final = -1
# An unused link slot of faiss.
NO_LINK: Final = -1
# A full graph is followed by a new graph. This bounds the time for which a dissolved graph is missing.
GRAPH_BYTES_MAX: Final = 512 << 20
# A compaction copies the links, so a graph is also full when its links take this share of the memory budget.
LINK_BUDGET_SHARE: Final = 1 / 4
# The objects of an empty graph, mostly the state of faiss's random number generator.
GRAPH_OBJECT_BYTES: Final = 8192
# faiss needs at least two links per layer.
LINKS_MIN: Final = 2
# faiss links equal vectors to each other first, so many copies form a trap with no link to other vectors. A
# graph accepts no further copy when copies take this share of a row's links in layer 0.
COPY_LINKS_SHARE_MAX: Final = 1 / 4
# How long the event loop waits for the worker thread before it serves other clients.
WAIT_S: Final = 0.0002


class Graph:
    """A faiss HNSW index, whose storage holds the only copy of its vectors."""

    def __init__(self, codec: Codec) -> None:
        self.codec = codec
        self.ids = array("i")  # by row
        self.members = BitMap()
        self.masked = BitMap()  # rows
        self.m = max(codec.options.m, LINKS_MIN)
        self.storage, codes = codec.new_storage()
        self.index = codec.new_graph(self.storage, self.m)
        self.hnsw = hnsw = self.index.hnsw
        self.code_loan = Loan(self.storage, codes, np.uint8)
        # A row has 2 * m link slots for layer 0, and then m for each further layer.
        self.link_loan = Loan(self.index, hnsw.neighbors, np.int32)
        self.level_loan = Loan(self.index, hnsw.levels, np.int32)  # by row: the number of layers
        self.offset_loan = Loan(self.index, hnsw.offsets, np.int64)
        self.offset_loan.exchange(Region(8))
        self.offsets()[0] = 0
        self.ef = 0
        self.link_bytes = 0
        self.top_layer = 0
        # The checksums of the codes that have enough copies. One zero vector is already too many: it can be
        # the nearest neighbor of all other vectors, which then get no further links.
        self.saturated = BitMap([crc32(codec.zero_code)])
        # The links are unusable, because an insertion failed midway or the graph is dissolving.
        self.is_damaged = False
        self.job: ThreadJob | None = None
        self.waiting_count = 0

    @property
    def codes(self) -> Codes:
        """The codes, and during a job also the reserved rows."""
        return self.code_loan.view().reshape(-1, self.codec.code_bytes)

    def offsets(self) -> NDArray[np.int64]:
        """Return the first link slot of each row, and then the number of slots."""
        return self.offset_loan.view()

    def mask(self, row: int) -> None:
        self.members.remove(self.ids[row])
        self.ids[row] = MASKED
        self.masked.add(row)

    def masked_share(self) -> float:
        return len(self.masked) / (len(self.ids) or 1)

    def has_room(self, spare_bytes: int) -> bool:
        is_full = (
            self.allocated_bytes() >= GRAPH_BYTES_MAX or self.link_bytes >= LINK_BUDGET_SHARE * spare_bytes
        )
        return not (self.is_damaged or is_full)

    def allocated_bytes(self) -> int:
        return len(self.ids) * (self.codec.code_bytes + self.ids.itemsize) + self.link_bytes

    def size_bytes(self) -> int:
        """Return the memory without the masked rows, which compactions keep to a few percent."""
        return GRAPH_OBJECT_BYTES + int(self.allocated_bytes() * (1 - self.masked_share()))

    def reserve(self, count: int) -> None:
        """Leave room for exactly this many more rows, even if each of them is in all layers."""
        slots_max = self.hnsw.cum_nb_neighbors(self.hnsw.assign_probas.size())
        self.code_loan.reserve(count * self.codec.code_bytes)
        self.link_loan.reserve(count * slots_max)
        self.level_loan.reserve(count)
        self.offset_loan.reserve(count)

    def wait_until_idle(self) -> Work[None]:
        """Interrupt the worker thread. The links can then be read until the caller's next pause."""
        self.waiting_count += 1
        try:
            while self.job is not None and not self.job.interrupt(WAIT_S):
                yield
        finally:
            self.waiting_count -= 1

    def search(self, query: Operand, count: int, ef: int) -> tuple[list[int], list[float]]:
        """Return the IDs and distances of up to `count` near rows, nearest first, including masked rows."""
        if ef != self.ef:
            self.hnsw.efSearch = self.ef = ef
        raw: NDArray[Any] = np.empty(count, self.codec.raw_type)
        rows = np.empty(count, np.int64)
        self.index.search_c(1, pointer(query), count, pointer(raw), pointer(rows))
        ids = self.ids
        found = [ids[row] for row in rows.tolist() if row >= 0]
        return found, self.codec.distances(raw).tolist()[: len(found)]

    def links(self, row: int) -> list[list[int]]:
        """Return the IDs of a row's neighbors in each of its layers, starting with layer 0."""
        slots, m = self.link_loan.view()[slice(*self.offsets()[row : row + 2])], self.m
        ids = [self.ids[slot] if slot != NO_LINK else MASKED for slot in slots.tolist()]
        layers = [ids[: 2 * m], *(ids[start : start + m] for start in range(2 * m, len(ids), m))]
        return [[neighbor for neighbor in layer if neighbor != MASKED] for layer in layers]

    # The worker thread calls the following methods.

    def accepts(self, code: Codes) -> bool:
        """Return False for a code with too many copies in the graph, and rarely for another code."""
        return crc32(code.data) not in self.saturated

    def count_copies(self, rows: range) -> None:
        """Find the saturated codes among new rows."""
        codes, offsets, slots, width = self.codes, self.offsets(), self.link_loan.view(), 2 * self.m
        for row in rows:
            code, linked = codes[row].tobytes(), slots[offsets[row] :][:width].tolist()
            copies = sum(codes[other].tobytes() == code for other in linked if other != NO_LINK)
            if copies >= COPY_LINKS_SHARE_MAX * width:
                self.saturated.add(crc32(code))

    def insert(self, vectors: Operand) -> None:
        """Append and link rows, without holding the GIL."""
        try:
            self.index.add_c(len(vectors), pointer(vectors))
        except MemoryError, RuntimeError:
            self.is_damaged = True
            raise

    def measure(self) -> None:
        """Record the properties that the event loop reads without waiting."""
        hnsw = self.hnsw
        self.link_bytes = 4 * hnsw.neighbors.size() + 4 * hnsw.levels.size() + 8 * hnsw.offsets.size()
        self.top_layer = hnsw.max_level
