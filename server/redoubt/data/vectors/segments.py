"""The two places that can hold a vector: the flat buffer of a store, and an HNSW graph.

Both keep codes in numbered rows. The buffer belongs to the event loop. A graph is shared with the worker
thread: its codes can be read at any time, and its links only after `wait_until_idle`.
"""

from __future__ import annotations

import sys
from array import array
from typing import Any, Final
from zlib import crc32

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.vectors.codecs import Codec, Codes, Operand, faiss, pointer
from redoubt.data.vectors.shared_memory import SharedMemory
from redoubt.data.work import Work
from redoubt.interfaces import ThreadJob

# The ID of a graph row whose vector was removed. faiss cannot remove a node, so searches skip the row.
MASKED: Final = -1
# A full graph is followed by a new graph. This bounds the extra memory of growing or rebuilding one.
GRAPH_BYTES_MAX: Final = 512 << 20
# A graph is rebuilt when more than this share of its rows is masked.
MASKED_SHARE_MAX: Final = 1 / 3
# The objects of an empty graph, mostly the state of faiss's random number generator.
GRAPH_OBJECT_BYTES: Final = 8192
# faiss needs at least two links per layer.
LINKS_MIN: Final = 2
# faiss links equal vectors to each other first, so many copies form a trap with no link to other vectors. A
# graph accepts no further copy when copies take this share of a row's links in layer 0.
COPY_LINKS_SHARE_MAX: Final = 1 / 4
# How long the event loop waits for the worker thread before it serves other clients.
WAIT_S: Final = 0.0002


class Buffer:
    """Vectors without links, in rows without gaps. The allocator resizes a large buffer without copying."""

    __slots__ = ("code_bytes", "data", "ids", "members")

    def __init__(self, code_bytes: int) -> None:
        self.code_bytes = code_bytes
        self.data = bytearray()
        self.ids = array("I")  # by row
        self.members = BitMap()

    @property
    def codes(self) -> Codes:
        """A view, which must be dropped before the next change."""
        return np.frombuffer(self.data, np.uint8).reshape(-1, self.code_bytes)

    def append(self, vector_id: int, code: bytes) -> int:
        """Add a vector and return its row."""
        self.data += code
        self.ids.append(vector_id)
        self.members.add(vector_id)
        return len(self.ids) - 1

    def remove(self, row: int) -> int:
        """Replace a row with the last row, and return the ID of the vector that moved."""
        size = self.code_bytes
        self.members.remove(self.ids[row])
        moved_id = self.ids[row] = self.ids[-1]
        self.data[row * size : (row + 1) * size] = self.data[-size:]
        del self.data[-size:], self.ids[-1]
        if not self.ids:
            self.ids = array("I")
        return moved_id

    def size_bytes(self) -> int:
        return sys.getsizeof(self.data) + sys.getsizeof(self.ids)


class Graph:
    """A faiss HNSW index, whose storage holds the only copy of its vectors."""

    def __init__(self, codec: Codec) -> None:
        self.codec = codec
        self.ids = array("i")  # by row
        self.members = BitMap()
        self.codes: Codes = np.empty((0, codec.code_bytes), np.uint8)  # includes the spare rows
        self.storage, _ = codec.new_storage()
        self.index = codec.new_graph(self.storage, max(codec.options.m, LINKS_MIN))
        self.hnsw = self.index.hnsw
        self.ef = 0
        self.link_bytes = 0
        self.top_layer = 0
        self.masked_count = 0
        # The checksums of the codes that have enough copies. One zero vector is already too many: it can be
        # the nearest neighbor of all other vectors, which then get no further links.
        self.saturated = BitMap([crc32(codec.zero_code)])
        # An insertion failed midway, so the links are unusable. The codes are intact.
        self.is_damaged = False
        self.job: ThreadJob | None = None
        self.waiting_count = 0

    def mask(self, row: int) -> None:
        self.members.remove(self.ids[row])
        self.ids[row] = MASKED
        self.masked_count += 1

    def is_retired(self) -> bool:
        """Return whether the remaining vectors should move to another graph."""
        return self.is_damaged or self.masked_count > MASKED_SHARE_MAX * len(self.ids)

    def has_room(self) -> bool:
        return not self.is_retired() and self.size_bytes() < GRAPH_BYTES_MAX

    def size_bytes(self) -> int:
        return GRAPH_OBJECT_BYTES + self.codes.nbytes + self.link_bytes + sys.getsizeof(self.ids)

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
        offsets, neighbors = self.hnsw.offsets, self.hnsw.neighbors
        slots = faiss.rev_swig_ptr(neighbors.data(), neighbors.size())[offsets.at(row) : offsets.at(row + 1)]
        ids = [self.ids[slot] if slot >= 0 else MASKED for slot in slots.tolist()]
        m = max(self.codec.options.m, LINKS_MIN)
        layers = [ids[: 2 * m], *(ids[start : start + m] for start in range(2 * m, len(ids), m))]
        return [[neighbor for neighbor in layer if neighbor != MASKED] for layer in layers]

    # The worker thread calls the following methods.

    def reserve(self, count: int) -> None:
        """Make room for more rows. Otherwise faiss would move the codes while the event loop reads them."""
        used, code_bytes = self.storage.ntotal, self.codec.code_bytes
        if used + count <= len(self.codes):
            return
        capacity = used + count + used // 16
        storage, memory = self.codec.new_storage()
        memory.resize(capacity * code_bytes)
        codes = np.asarray(SharedMemory(storage, memory)).reshape(capacity, code_bytes)
        codes[:used] = self.codes[:used]
        memory.resize(used * code_bytes)  # a C++ vector keeps its capacity
        storage.ntotal = used
        self.index.storage = storage
        storage.thisown = True  # the assignment above takes the ownership from Python
        self.storage, self.codes = storage, codes

    def accepts(self, code: Codes) -> bool:
        """Return False for a code with too many copies in the graph, and rarely for another code."""
        return crc32(code.data) not in self.saturated

    def count_copies(self, rows: range) -> None:
        """Find the saturated codes among new rows."""
        offsets, neighbors, width = self.hnsw.offsets, self.hnsw.neighbors, self.hnsw.nb_neighbors(0)
        slots = faiss.rev_swig_ptr(neighbors.data(), neighbors.size())
        for row in rows:
            code, linked = self.codes[row].tobytes(), slots[offsets.at(row) :][:width].tolist()
            copies = sum(self.codes[other].tobytes() == code for other in linked if other >= 0)
            if copies >= COPY_LINKS_SHARE_MAX * width:
                self.saturated.add(crc32(code))

    def insert(self, vectors: Operand) -> None:
        """Append and link rows, without holding the GIL."""
        try:
            self.index.add_c(len(vectors), pointer(vectors))
        except (MemoryError, RuntimeError):
            self.is_damaged = True
            raise

    def measure(self) -> None:
        """Record the properties that the event loop reads without waiting."""
        hnsw = self.hnsw
        self.link_bytes = 4 * hnsw.neighbors.size() + 4 * hnsw.levels.size() + 8 * hnsw.offsets.size()
        self.top_layer = hnsw.max_level
