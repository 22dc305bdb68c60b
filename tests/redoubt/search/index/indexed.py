"""An index without a server, for the tests of indexing and matching."""

from __future__ import annotations

import shlex
from typing import Any

from redoubt.data.encodings.json_text import encoded
from redoubt.data.types.hash import Hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.work import Work, finish
from redoubt.search import documents
from redoubt.search.index.index import Index
from redoubt.search.query import Matches, MatchOptions, match, parse
from redoubt.search.schema import parse_definition


def words(line: str) -> list[bytes]:
    return [word.encode() for word in shlex.split(line)]


class Indexed:
    """Takes the arguments of FT.CREATE after the name, and documents by key."""

    def __init__(self, definition: str, **contents: dict[str, Any]) -> None:
        self.index = Index(parse_definition(words(definition)))
        for key, fields in contents.items():
            self.put(key, **fields)

    def put(self, key: str, **fields: Any) -> None:
        finish(self.putting(key, **fields))

    def putting(self, key: str, **fields: Any) -> Work[None]:
        if self.index.definition.is_json:
            value = JsonDocument(encoded(fields))
        else:
            value = Hash()
            for name, text in fields.items():
                value.put(name.encode(), text if isinstance(text, bytes) else str(text).encode(), 128)
        return self.index.put(key.encode(), documents.read(self.index.definition, key.encode(), value, 0))

    def matching(self, query: str, dialect: int = 2, **options: Any) -> Work[Matches]:
        return match(self.index, parse(query.encode(), dialect), MatchOptions(**options))

    def keys_of(self, matches: Matches) -> list[str]:
        return [self.index.key_of(each).decode() for each in matches.ids]

    def find(self, query: str, dialect: int = 2, **options: Any) -> str:
        """Return the sorted keys that match, with spaces in between."""
        return " ".join(sorted(self.keys_of(finish(self.matching(query, dialect, **options)))))

    def scores(self, query: str, **options: Any) -> dict[str, float]:
        matches = finish(self.matching(query, **options))
        return dict(zip(self.keys_of(matches), finish(matches.scores()).tolist(), strict=True))
