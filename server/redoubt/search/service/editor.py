"""Validates a client's changes of indexes and aliases, and turns the changes into catalog records.

A user needs write access to the keys of every index that a change concerns. Dropping an index needs no search
library, so a server without the libraries can still get rid of its definitions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.knn import libraries
from redoubt.resp.replies import OK, CommandError, Reply
from redoubt.search.index.optional_libraries import require_field_libraries
from redoubt.search.languages import shown
from redoubt.search.schema import Definition, parse_definition
from redoubt.search.service.catalog import ALIAS, INDEX, Record, decode_records
from redoubt.search.service.deletion import Deletion
from redoubt.search.service.permissions import require_access
from redoubt.search.service.service import NO_SUCH_INDEX, SearchService

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Every write compares its key with the prefixes of all indexes of its database.
INDEXES_MAX: Final = 1000


class Editor:
    """One command's access to the catalog. A conditional command ignores a change that is not needed."""

    def __init__(self, service: SearchService, ctx: Session, is_conditional: bool) -> None:
        self.service = service
        self.catalog = service.catalog
        self.ctx = ctx
        self.is_conditional = is_conditional

    def index_names(self) -> list[bytes]:
        return sorted(record.name for record in self.catalog.live(self.ctx.database, INDEX))

    def create(self, name: bytes, arguments: list[bytes]) -> Reply:
        if not self.ctx.is_master_link:
            if self.catalog.resolve(self.ctx.database, name) is not None:
                return self._not_needed(b"Index already exists")
            if len(self.index_names()) >= INDEXES_MAX:
                raise CommandError(b"ERR a database can have at most %d indexes" % INDEXES_MAX)
            require_access(self.ctx, name, self._validated(arguments).prefixes, is_write=True)
        return self._set(INDEX, name, arguments)

    def alter(self, name: bytes, fields: list[bytes]) -> Reply:
        record = self._index(name)
        definition = parse_definition(record.words or ())
        if self.is_conditional and definition.field(fields[0]) is not None:
            return OK
        definition = definition.altered(fields)
        if not self.ctx.is_master_link:
            require_field_libraries(definition)
        return self._set(INDEX, record.name, definition.arguments())

    def drop(self, name: bytes, deletes_documents: bool) -> Reply:
        if self.catalog.resolve(self.ctx.database, name) is None:
            return self._not_needed(NO_SUCH_INDEX % shown(name))
        record = self._index(name)
        if deletes_documents and not self.ctx.is_master_link:  # a master replicates each deletion
            argv = [b"FT.DROPINDEX", record.name, b"DD"]
            return self.service.run(self.ctx, Deletion(self.service, record.name), argv)
        return self.service.change(self.ctx, self.catalog.tombstones_of_index(record), OK)

    def set_alias(self, alias: bytes, name: bytes, replaces: bool) -> Reply:
        database = self.ctx.database
        if self.catalog.get(database, INDEX, name) is None:
            raise CommandError(b"Unknown index name (or name is an alias itself)")
        if self.catalog.get(database, INDEX, alias) is not None:
            raise CommandError(b"Alias conflicts with an existing index name")
        if self.catalog.resolve(database, alias) is not None:
            if not replaces:
                return self._not_needed(b"Alias already exists")
            self._index(alias)
        return self._set(ALIAS, alias, [self._index(name).name])

    def delete_alias(self, alias: bytes) -> Reply:
        if self.catalog.get(self.ctx.database, ALIAS, alias) is None:
            return self._not_needed(b"Alias does not exist")
        if self.catalog.resolve(self.ctx.database, alias) is not None:
            self._index(alias)
        return self._set(ALIAS, alias, None)

    def dump(self) -> bytes:
        require_access(self.ctx, b"", [b""])
        return self.catalog.encode()

    def restore(self, encoded: bytes) -> Reply:
        """Apply records from another server under a new version, which overrules the local records."""
        require_access(self.ctx, b"", [b""], is_write=True)
        try:
            records = decode_records(encoded)
        except ValueError as error:
            raise CommandError(f"ERR {error}".encode()) from None
        if any(record.database >= len(self.ctx.state.keyspaces) for record in records):
            raise CommandError(b"ERR DB index is out of range")
        version = self.service.next_version()
        return self.service.change(self.ctx, [record._replace(version=version) for record in records], OK)

    def _validated(self, arguments: list[bytes]) -> Definition:
        self.service.indexes.require_libraries()
        self.ctx.require_growth(libraries.unloaded_bytes())
        self.service.indexes.load_libraries()
        definition = supported_definition(arguments)
        require_field_libraries(definition)
        return definition

    def _index(self, name: bytes) -> Record:
        """Return the definition of an index that the user may change."""
        record = self.catalog.resolve(self.ctx.database, name)
        if record is None:
            raise CommandError(NO_SUCH_INDEX % shown(name))
        try:
            prefixes = parse_definition(record.words or ()).prefixes
        except CommandError:  # Redis or a newer release has created the index
            prefixes = (b"",)
        require_access(self.ctx, name, prefixes, is_write=True)
        return record

    def _set(self, kind: bytes, name: bytes, words: list[bytes] | None) -> Reply:
        return self.service.change(self.ctx, [self.service.record(self.ctx, kind, name, words)], OK)

    def _not_needed(self, error: bytes) -> Reply:
        if self.is_conditional:
            return OK
        raise CommandError(error)


def supported_definition(arguments: list[bytes]) -> Definition:
    """Parse the arguments of FT.CREATE, and raise CommandError unless the server can build the index."""
    definition = parse_definition(arguments)
    if definition.temporary_s:
        raise CommandError(b"ERR TEMPORARY is not supported. Set a TTL on the documents instead")
    if definition.filter is not None:
        from redoubt.search.pipeline.document_filter import DocumentFilter

        DocumentFilter(definition)
    return definition
