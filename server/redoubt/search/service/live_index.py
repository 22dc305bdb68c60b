"""Keeps one index equal to the keys that its definition covers.

There is one way to update the index: read a key's current value, and put or remove its document. Four
queues name the keys to read, so a key may be named twice and in any order:

- changed keys, in the order of their writes,
- keys whose TTL or earliest field TTL has passed, which a replica hides but does not delete,
- scans: the backfill, and the slots that lost all their keys at once,
- leftovers of an aborted slot import. Queries exclude the slots of other shards, and so need not wait.

After a load, the backfill of a sealed image names only the keys that the seal exempts. Any other image is
checked against all hashes in batches (`Index.verify`), which name the keys that differ or are unusual.

`step` works on the queues. Background time slices call it, and so does a query that needs the result.
"""

from __future__ import annotations

import logging
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from itertools import chain
from typing import TYPE_CHECKING, Final

from redoubt.cluster.slots import mask_of
from redoubt.data.keyspace.scan import scan_keys
from redoubt.data.types.hash import Hash
from redoubt.data.work import Work, finish
from redoubt.search import documents
from redoubt.search.footprint import require_running
from redoubt.search.index.index import Failures, Index
from redoubt.search.index.seal import Trace, is_sealable
from redoubt.search.pipeline.document_filter import DocumentFilter

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.types.value import Value
    from redoubt.search.index.image import Image
    from redoubt.search.schema import Definition
    from redoubt.search.service.catalog import Record
    from redoubt.search.service.index_failure import Failure
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# A client that writes beyond the first number of changed keys is paused until the second number is left.
CONGESTED_KEYS: Final = 256
RELIEVED_KEYS: Final = 224
# A transaction, a script and the replication stream cannot pause, so each of their writes beyond this number
# indexes the oldest key. That bounds both the wait of a query and the memory that maxmemory has not seen yet.
CHANGED_KEYS_MAX: Final = 512
KEYS_PER_SCAN: Final = 64
VERIFIED_PER_STEP: Final = 4
# A batch of hashes ends at this many field values or bytes, and takes about half a millisecond.
BATCH_VALUES: Final = 64
BATCH_BYTES: Final = 128 << 10
# An index counts as built with this many vectors outside its graphs. Brute force searches them about as fast.
PENDING_VECTORS_MAX: Final = 1024
# A document that needs more memory can fail like an invalid one. The margins below the hard limit cover this
# much, so an ordinary document is indexed under any pressure.
UNCHECKED_DOCUMENT_BYTES: Final = 8 << 20


class LiveIndex:
    """An index, and the keys that it has yet to read."""

    def __init__(
        self, state: ServerState, record: Record, definition: Definition, image: Image | None = None
    ) -> None:
        self.state = state
        self.record = record
        self.name = record.name
        self.definition = definition
        self.keyspace = state.keyspaces[record.database]
        self.index = Index(definition)
        self.is_retired = False  # dropped, or replaced by a rebuilt index
        self.is_backfilling = False
        self.is_rebuild = False  # the build follows a load, and clients already query this index
        self.build_began_ms = state.now_ms
        self._awaits_graphs = False
        self._vectors_scanned = 0
        self.failure: Failure | None = None  # set while the index is empty, because it did not fit
        self.uses = 0
        self.steps = self.measured_steps = 0
        self.changed: OrderedDict[bytes, None] = OrderedDict()
        self._changes_taken = 0
        # A scan yields None after a batch of work that found no key.
        self._scans: deque[Iterator[bytes | None]] = deque()
        self._leftovers: Iterator[bytes | None] = iter(())
        self.leftover_slots = 0
        self._keys_scanned = 0
        self._keys_to_scan = 0
        self._filter = None if definition.filter is None else DocumentFilter(definition)
        # The work on a large document or on a loaded image, which takes several steps and precedes all other.
        self._update: Work[None] | None = None
        self._updated_key = b""
        self._empty_bytes = self.size_bytes()
        self._image = image
        if image is not None:
            self.index, self.definition = image.index, image.index.definition
            self._update = self.index.merge_restored()

    @property
    def is_building(self) -> bool:
        """Whether any scan is pending. Unlike `is_backfilling`, this includes a review of deleted slots."""
        return bool(self._scans)

    def progress(self) -> float:
        """Return the completed fraction of the backfill, which is 1 only for a complete index."""
        if self.failure is not None:
            return 0.0
        return min(self._keys_scanned / max(self._keys_to_scan, 1), 0.99) if self._scans else 1.0

    def completion(self) -> float:
        """Return the completed fraction of the whole build, which includes the vector graphs.

        Queries need only the backfill. Until the graphs have its vectors, they fall back to slow brute force.
        """
        share = self._graph_share() if self._awaits_graphs else 1.0
        return self.progress() if share == 1 else min(self.progress() * share, 0.99)

    def is_idle(self) -> bool:
        """Return whether only a change of a key can give this index work."""
        has_work = self.changed or self._update or self._scans or self.leftover_slots or self._awaits_graphs
        return not (has_work or self.is_rebuild or self.index.deadlines.next_ms > 0 or self.failure)

    def note_built(self) -> None:
        """End a complete build, so that later writes cannot make the index count as unbuilt again."""
        if self._awaits_graphs and not self._scans and self._graph_share() == 1:
            self._awaits_graphs = False
        self.is_rebuild &= self._awaits_graphs or self.is_backfilling

    def _graph_share(self) -> float:
        """Return the share of the backfill's vectors that wait for no graph. Later writes do not count."""
        total = self._vector_count()
        pending = sum(store.pending_count() for store in self.index.vector_stores())
        due = total if self.is_backfilling else min(total, self._vectors_scanned)
        return min((total - pending) / due, 1.0) if due and pending > PENDING_VECTORS_MAX else 1.0

    def _vector_count(self) -> int:
        return sum(len(store) for store in self.index.vector_stores())

    def bytes_per_key(self) -> float:
        """Return the size so far for each key of the database that the backfill has seen."""
        return (self.size_bytes() - self._empty_bytes) / max(self._keys_scanned, len(self.index), 1)

    def size_bytes(self) -> int:
        return self.index.size_bytes() + self.index.deadlines.size_bytes()

    def document(self, key: bytes) -> documents.Document | None:
        """Return the current document of a key, without recording an access or deleting an expired key."""
        document = self._read(self.keyspace, key)[0]
        if document is not None:
            document.require = require_running
        return document

    def retire(self) -> None:
        """Stop indexing. The unfinished work refers to this object, and would keep the index in memory."""
        self.is_retired = True
        self.is_backfilling = False
        self._scans.clear()
        self._update = None

    # Naming keys.

    def note_change(self, key: bytes) -> None:
        """Queue a key, which keeps its place if already queued. A full queue indexes inside this write."""
        self.changed[key] = None
        while len(self.changed) > CHANGED_KEYS_MAX:
            self.step()

    def is_congested(self) -> bool:
        return len(self.changed) > CONGESTED_KEYS

    def is_relieved(self) -> bool:
        return len(self.changed) <= RELIEVED_KEYS

    def backfill(self) -> None:
        """Index the existing keys. Staged keys come first, as they can move to the database meanwhile."""
        image, self._image = self._image, None
        if image is not None and image.is_trusted() and not self.keyspace.arriving:
            self.index.unverified &= image.doubtful_ids
            self._scans.append(iter(image.doubtful_keys.keys))
        else:
            for keyspace in (*self.keyspace.arriving, self.keyspace):
                if keyspace.key_count or self._scans:  # an empty database can still receive the staged keys
                    self._keys_to_scan += keyspace.key_count
                    self._scans.append(self._covered_keys(keyspace))
        if image is not None:
            self._scans.append(self._unverified_keys())
        if self._scans:
            self.is_backfilling = self._awaits_graphs = True

    def traced(self) -> AbstractContextManager[Trace | None]:
        """Return a context with the trace for a snapshot that begins now, or None if no seal is possible."""
        is_whole = not (self._scans or self.leftover_slots or self.keyspace.arriving or self.failure)
        # A key that has failed has no document, and may succeed after a restart.
        if not is_whole or self.index.failures.count or not is_sealable(self.definition):
            return nullcontext()
        return self.index.traced([*self.changed, *([self._updated_key] if self._update else [])])

    def review(self, keys: Iterator[bytes | None]) -> None:
        """Read these keys again before the next query."""
        if not self._scans and not self._awaits_graphs:
            self.build_began_ms = self.state.now_ms
        self._scans.append(keys)

    def abandon_slots(self, slots: list[int]) -> None:
        """Remove the documents of an aborted slot import in the background."""
        self.leftover_slots |= mask_of(slots)
        self._leftovers = chain(self._leftovers, map(self.index.key_of, self.index.ids_in_slots(slots)))

    def is_complete(self) -> bool:
        """Return whether no scan is pending. Leftovers become a scan once this shard owns their slots."""
        cluster = self.state.cluster
        if (
            self.leftover_slots
            and cluster is not None
            and self.leftover_slots & mask_of(cluster.shard_slots())
        ):
            self.review(self._leftovers)
            self._leftovers, self.leftover_slots = iter(()), 0
        return not self._scans

    def _covered_keys(self, keyspace: Keyspace) -> Iterator[bytes | None]:
        """Scan for the keys to read. A key that is written behind the cursor arrives as a changed key."""
        cursor = 0
        while True:
            cursor, keys = scan_keys(keyspace, cursor, KEYS_PER_SCAN)
            covered = deque(filter(self.definition.covers, keys))
            while covered and keyspace is self.keyspace and self.index.can_verify():
                yield from self._verify_batch(covered)
                if covered:
                    yield None
            yield from covered
            self._keys_scanned += len(keys)
            if not cursor:
                return
            yield None

    def _verify_batch(self, keys: deque[bytes]) -> list[bytes]:
        """Remove the first keys and check them against the image. Return the keys that must still be read."""
        index, keyspace = self.index, self.keyspace
        hashes: dict[int, Hash] = {}
        taken: list[tuple[bytes, int | None]] = []
        count, size_bytes = BATCH_VALUES // len(index.fields) or 1, 0
        while keys and len(taken) < count and size_bytes < BATCH_BYTES:
            key = keys.popleft()
            value, document_id, due_ms = keyspace.get(key), index.id_of(key), keyspace.expire_at(key)
            taken.append((key, document_id))
            if (
                document_id is None
                or document_id not in index.unverified
                or 0 < due_ms < self.state.unix_ms()
            ):
                continue
            if isinstance(value, Hash) and value.deadlines is None and value.size_bytes() < BATCH_BYTES:
                hashes[document_id] = value
                size_bytes += value.size_bytes()
                if due_ms:
                    self.index.deadlines.set(key, due_ms)
        try:
            verified = hashes.keys() - index.verify(hashes)
        except Exception:
            # An exception would end the scan. `_index_key` tries each key again, and counts the failures.
            log.exception("Index %r could not verify some keys", self.name.decode(errors="replace"))
            verified = set()
        return [key for key, document_id in taken if document_id not in verified]

    def _unverified_keys(self) -> Iterator[bytes | None]:
        """Name the documents of an image that the backfill has not found, and then release the graphs."""
        yield from map(self.index.key_of, self.index.unverified.copy())
        for store in self.index.vector_stores():
            store.awaits_vectors = False
            store.request_building()

    # Reading keys.

    def is_current(self) -> bool:
        """Return whether the index has all writes and expirations so far, apart from its scans."""
        return not (self.changed or self._update or 0 < self.index.deadlines.next_ms < self.state.unix_ms())

    def catch_up(self) -> Work[None]:
        """Index the writes and expirations so far. Later writes cannot prolong this work."""
        now_ms = self.state.unix_ms()
        changes_due = self._changes_taken + len(self.changed)
        while self._changes_taken < changes_due:
            self.step()
            yield
        while 0 < self.index.deadlines.next_ms < now_ms:
            self._step(self._expired_key)
            yield
        last_update = self._update
        while last_update is not None and self._update is last_update:
            self.step()
            yield

    def step(self) -> None:
        """Work on the next changed or expired key."""
        self._step(self._changed_key if self.changed else self._expired_key)

    def scan_step(self) -> None:
        """Work on the next key of the scans, or on several keys whose texts an image already has."""
        corpus = self.index.corpus
        position_count = corpus.position_count
        for _ in range(VERIFIED_PER_STEP if self.index.unverified and not self.index.can_verify() else 1):
            self._step(self._scanned_key)
            if self._update is not None or not self._scans or corpus.position_count != position_count:
                break

    def leftover_step(self) -> None:
        """Work on the next leftover."""
        self._step(self._leftover_key)

    def remove_now(self, key: bytes) -> None:
        """Remove a deleted key ahead of its turn."""
        while self._update is not None:
            self.step()
        self.index.deadlines.remove(key)
        self.index.remove(key)
        finish(self.index.settle())

    def _step(self, next_key: Callable[[], bytes | None]) -> None:
        """Continue the unfinished document, or else begin the document of the next key."""
        if self._update is None:
            key = next_key()
            if key is None:
                return
            self._update, self._updated_key = self._index_key(key), key
        if next(self._update, True):
            self._update = None

    def _changed_key(self) -> bytes:
        """Take the oldest changed key, and count it so that `catch_up` can tell when its writes are done."""
        self._changes_taken += 1
        return self.changed.popitem(last=False)[0]

    def _expired_key(self) -> bytes | None:
        return next(iter(self.index.deadlines.due(self.state.unix_ms(), 1)), None)

    def _scanned_key(self) -> bytes | None:
        """Return the next key of the oldest scan, or None for a pause or its end. A scan must be pending."""
        try:
            return next(self._scans[0])
        except StopIteration:
            self._scans.popleft()
            if self.is_backfilling and not self._scans:
                self.is_backfilling = False
                self._vectors_scanned = self._vector_count()
            return None

    def _leftover_key(self) -> bytes | None:
        try:
            return next(self._leftovers)
        except StopIteration:
            self._leftovers, self.leftover_slots = iter(()), 0
            return None

    def _index_key(self, key: bytes) -> Work[None]:
        """Put or remove the document of a key, and note when a TTL changes the document."""
        try:
            document, due_ms = self._read(self._holder(key), key)
            if document is not None and self.state.memory.limit_bytes:
                document.require = self._require_for_indexing
            if due_ms:
                self.index.deadlines.set(key, due_ms)
            else:
                self.index.deadlines.remove(key)
            if document is None or not (self._filter is None or self._filter.accepts(document)):
                self.index.remove(key)
                yield from self.index.settle()
            else:
                yield from self.index.put(key, document)
        except Exception:
            # This code can run inside an unrelated write, which must still complete and replicate.
            log.exception("Index %r could not index a key", self.name.decode(errors="replace"))
            self.index.deadlines.remove(key)
            self.index.failures = Failures(self.index.failures.count + 1, b"Internal error", key)
            with suppress(Exception):  # queries lose the old document even if a field then fails again
                self.index.remove(key)

    def _require_for_indexing(self, size_bytes: int) -> None:
        if size_bytes > UNCHECKED_DOCUMENT_BYTES:
            self.state.memory.require(size_bytes, "indexing the document")

    def _holder(self, key: bytes) -> Keyspace:
        """Return the database, or the staging keyspace of the slot import that has the key."""
        for staging in self.keyspace.arriving:
            if staging.exists(key, 0) and not self.keyspace.exists(key, 0):
                return staging
        return self.keyspace

    def _read(self, keyspace: Keyspace, key: bytes) -> tuple[documents.Document | None, int]:
        """Return a key's document, and the time after which a TTL changes the document, or 0."""
        now_ms = self.state.unix_ms()
        value = keyspace.get(key)
        due_ms = keyspace.expire_at(key)
        if value is None or 0 < due_ms < now_ms:
            return None, 0
        document = documents.read(self.definition, key, value, now_ms)
        if document is None:
            return None, 0
        field_due_ms = _next_field_due_ms(value, now_ms)
        return document, min(due_ms, field_due_ms) or due_ms or field_due_ms


def _next_field_due_ms(value: Value, now_ms: int) -> int:
    """Return the earliest expiry time among the hash fields that have not expired, or 0."""
    if not isinstance(value, Hash) or value.deadlines is None:
        return 0
    expired = value.hidden_count(now_ms)
    following = value.timed_fields(expired, expired + 1)
    return following[0][0] if following else 0
