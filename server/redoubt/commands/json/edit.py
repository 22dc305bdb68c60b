"""Change a JSON key atomically. An `Edit` derives a new version, and only `commit` touches the keyspace.

Every JSON write stores its result through this module, which also enforces the size, depth and memory limits.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_MODULE
from redoubt.commands.json.access import NO_KEY, as_document, no_such_path, rejection, select
from redoubt.commands.json.memory import CommandQuery, require_multiplied
from redoubt.commands.json.propagation import COMPARES_ANY_VALUE_SINCE, EXTRA_BYTES_MAX, fits
from redoubt.data.encodings.json_text import DEPTH_MAX, TOO_DEEP
from redoubt.data.json import nodes
from redoubt.data.json.builder import DOCUMENT_BYTES_MAX, TOO_LARGE
from redoubt.data.json.changes import changed
from redoubt.data.json.exact_paths import exact_paths
from redoubt.data.json.query import COST_MAX, Path, Step
from redoubt.data.json.tree import LEAF_BYTES, Node, length_of, memory_of
from redoubt.data.native.text.json_scan import depth
from redoubt.data.types.json_document import JsonDocument
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# An estimate of the memory that one change copies: a leaf and its ancestors.
COPIED_BYTES: Final = 2 * LEAF_BYTES
# A location, without its positions, and its places in the lists of a write.
LOCATION_BYTES: Final = 160
POSITION_BYTES: Final = 8
# The changes between two checks of the limits, and the most text that these changes add.
BATCH_CHANGES_MAX: Final = 512
BATCH_BYTES_MAX: Final = 64 * 1024
# A change, in the steps of a path.
CHANGE_COST: Final = 4

# The new value, or None to change nothing, and the command's result.
Outcome = tuple[Node | None, Reply]
Change = Callable[[Node], Outcome]


class Edit:
    """The changes of one command to one key."""

    def __init__(self, ctx: Session, key: bytes) -> None:
        self._ctx = ctx
        self._key = key
        self._document = as_document(ctx.db.lookup(key, ctx.now_ms))
        # None while the key does not exist.
        self.root: Node | None = None if self._document is None else self._document.root
        self._written_bytes = 0
        self._unchecked_bytes = 0
        self.cost = 0  # in the steps of a path; JSON.MSET carries it from key to key
        # The old document, and the most that the command's arguments take if each is stored once.
        self._plain_bytes = 0 if self.root is None else memory_of(self.root)
        # The document and the matches of the latest path, if a replica might select other values.
        self._unportable: tuple[Node, list[list[int]]] | None = None

    def locations(
        self, steps: list[Step], reads_content: bool = False, is_outermost: bool = False
    ) -> list[list[int]]:
        """Return where the steps lead. A replayed command has no budget, because it has already succeeded.

        `is_outermost` sorts the locations, and drops each that repeats another or lies inside another.
        """
        if self.root is None:
            raise CommandError(NO_KEY)
        query = CommandQuery(self._ctx, self.root, not self._ctx.is_master_link)
        query.compares_any_value = self._ctx.semantics_version >= COMPARES_ANY_VALUE_SINCE
        locations: list[list[int]] = []
        for match in select(query, steps, reads_content):
            locations.append(match.location())
            query.expect(LOCATION_BYTES + POSITION_BYTES * len(locations[-1]))
        self.charge(query.cost + CHANGE_COST * len(locations))
        if is_outermost:
            locations = _outermost(locations)
        is_propagated = self._ctx.state.replication.is_feeding and not self._ctx.is_master_link
        self._unportable = (self.root, locations) if is_propagated and not query.is_portable else None
        return locations

    def portable_commands(self, argv: list[bytes]) -> list[list[bytes]]:
        """Return commands that repeat the change at the latest path, which is `argv[2]`, on any release."""
        if self._unportable is None or self.root is None:
            return [argv]
        (old, locations), length = self._unportable, length_of(self.root)
        self.expect(3 * min(length + EXTRA_BYTES_MAX, LOCATION_BYTES * len(locations)))
        paths = exact_paths(old, locations, length + EXTRA_BYTES_MAX)
        if paths is not None and fits(paths, len(self._key) + sum([len(word) for word in argv[3:]]), length):
            return [[argv[0], self._key, path, *argv[3:]] for path in paths]
        self.expect(3 * length)
        return [[b"JSON.SET", self._key, b"$", nodes.text_of(self.root)]]

    def multiplied_bytes(self) -> int:
        """Return the growth of the document beyond the size of the command's arguments."""
        return 0 if self.root is None else memory_of(self.root) - self._plain_bytes

    def charge(self, cost: int) -> None:
        """Account for work in the steps of a path. Raise CommandError if it would stall other clients."""
        self.cost += cost
        if self.cost > COST_MAX and not self._ctx.is_master_link:
            raise rejection(f"the write takes more than {COST_MAX} steps. Use a more specific path")

    def expect(self, size_bytes: int) -> None:
        """Account for memory that a change is about to allocate. Raise CommandError if it does not fit."""
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes > UNCHECKED_BYTES:
            self._ctx.require_growth(self._unchecked_bytes)
            self._unchecked_bytes = 0

    def expect_copies(self, count: int, container: Node) -> None:
        """Account for the leaves that one change copies in order to remove this many members."""
        size_bytes = min(count * COPIED_BYTES, memory_of(container))
        self.expect(size_bytes)
        self._written_bytes += size_bytes

    def set_root(self, root: Node) -> None:
        """Replace the whole document, so that the old document is freed lazily."""
        self.root, self._document = root, None
        self._plain_bytes = memory_of(root)

    def apply(self, locations: list[list[int]], change: Change, added: bytes = b"") -> list[Reply]:
        """Change the value at each location, and return the results in the same order.

        `added` is the JSON text that a change adds, as seen from the location. Later and deeper locations go
        first, so that no change moves a location that is still to come.
        """
        if (len(locations) - 1) * added.count(b",") > COST_MAX and not self._ctx.is_master_link:
            raise rejection(f"the command would copy more than {COST_MAX} values. Use a more specific path")
        self._plain_bytes += 2 * len(added)
        order = sorted(range(len(locations)), key=locations.__getitem__, reverse=True)
        run = _Run(change, locations, order, DEPTH_MAX - depth(added))
        batch_size = min(BATCH_CHANGES_MAX, 1 + BATCH_BYTES_MAX // (1 + len(added)))
        for first in range(0, len(order), batch_size):
            assert self.root is not None
            batch = [locations[number] for number in order[first : first + batch_size]]
            self.expect(len(batch) * (COPIED_BYTES + len(added)))
            changes_before = run.change_count
            root = changed(self.root, batch, run.change_next)
            if root is not None:
                if max(length_of(root), len(added) * len(locations)) > DOCUMENT_BYTES_MAX:
                    raise rejection(TOO_LARGE)
                self.root = root
                self._written_bytes += (run.change_count - changes_before) * (COPIED_BYTES + len(added))
                if not self._unchecked_bytes:
                    require_multiplied(self._ctx, self.multiplied_bytes())
        require_multiplied(self._ctx, self.multiplied_bytes())
        return run.results

    def commit(self, event: bytes, argv: list[bytes] | None) -> None:
        """Store the new version, if there is one, and publish the event.

        `argv` is the command to propagate, or None if the caller decides that.
        """
        ctx, document, root = self._ctx, self._document, self.root
        if root is None or (document is not None and not self._written_bytes):
            return
        commands = None if argv is None else self.portable_commands(argv)
        if document is None:
            store(ctx, self._key, root, event)
        else:
            size_before = ctx.db.begin_change(self._key, document)
            document.replace_root(root, self._written_bytes)
            ctx.db.end_change(document, size_before)
            ctx.notify(EVENT_MODULE, event, self._key)
        ctx.rewritten = commands


class _Run:
    """Applies one change to the value at each location, in the given order, and collects the results."""

    def __init__(self, change: Change, locations: list[list[int]], order: list[int], levels_max: int) -> None:
        self.results: list[Reply] = [None] * len(locations)
        self.change_count = 0
        self._change = change
        self._locations = locations
        self._order = order
        self._levels_max = levels_max
        self._done = 0

    def change_next(self, old: Node) -> Node | None:
        number = self._order[self._done]
        self._done += 1
        new, self.results[number] = self._change(old)
        if new is not None:
            if len(self._locations[number]) > self._levels_max:
                raise rejection(TOO_DEEP)
            self.change_count += 1
        return new


def store(ctx: Session, key: bytes, root: Node, event: bytes) -> None:
    """Store a whole document under a key that was looked up. As in Redis, the key keeps its TTL."""
    ctx.db.store(key, JsonDocument(root))
    ctx.notify(EVENT_MODULE, event, key)


def update(ctx: Session, argv: list[bytes], path: Path, change: Change, added: bytes = b"") -> list[Reply]:
    """Run a command that changes each value at a path of an existing key. Return the results."""
    edit = Edit(ctx, argv[1])
    results = edit.apply(edit.locations(path.steps), change, added)
    edit.commit(argv[0].lower(), argv)
    return results


def update_reply(results: list[Reply], path: Path, problem: bytes) -> Reply:
    """Return all results for a JSONPath. For a legacy path, return the last result that is not null."""
    if not path.is_legacy:
        return results
    for result in reversed(results):
        if result is not None:
            return result
    raise no_such_path(path, b" or " + problem)


def _outermost(locations: list[list[int]]) -> list[list[int]]:
    kept: list[list[int]] = []
    for location in sorted(locations):
        if not kept or location[: len(kept[-1])] != kept[-1]:
            kept.append(location)
    return kept
