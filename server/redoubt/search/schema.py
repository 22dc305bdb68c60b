"""Index definitions: the arguments of FT.CREATE and FT.ALTER.

A `Definition` is immutable and keeps its arguments, which are also its stored and replicated form. The
grammar is that of Redis 8. This module imports none of the search libraries.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from redoubt.commands.arguments import Arguments, integer_between, number
from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json.path_parser import parse_path
from redoubt.resp.replies import CommandError
from redoubt.search.languages import ENGLISH, LANGUAGES, lowered, shown
from redoubt.search.vector_schema import VectorSchema, parse_vector_schema

# Both limits are those of Redis. The text index stores the number of a field in one byte.
FIELDS_MAX: Final = 1024
TEXT_FIELDS_MAX: Final = 128
# Weighted document lengths must stay exact in a double.
WEIGHT_MAX: Final = 1_000_000
# Double Metaphone has one set of rules for all of these languages.
_PHONETIC_MATCHERS: Final = (b"dm:en", b"dm:fr", b"dm:pt", b"dm:es")
_INDEX_FLAGS: Final = (b"NOFREQS", b"NOFIELDS", b"NOOFFSETS", b"NOHL", b"MAXTEXTFIELDS")


class FieldType(Enum):
    """The type of a field, with its keyword."""

    TAG = b"TAG"
    NUMERIC = b"NUMERIC"
    TEXT = b"TEXT"
    GEO = b"GEO"
    GEOSHAPE = b"GEOSHAPE"
    VECTOR = b"VECTOR"


_STRINGS: Final = (FieldType.TAG, FieldType.TEXT)
_SCALARS: Final = (*_STRINGS, FieldType.NUMERIC, FieldType.GEO)
# The types that accept each flag, in the order of FT.INFO.
_FIELD_FLAGS: Final = {
    b"CASESENSITIVE": (FieldType.TAG,),
    b"SORTABLE": _SCALARS,
    b"UNF": _SCALARS,
    b"NOSTEM": (FieldType.TEXT,),
    b"NOINDEX": (*_SCALARS, FieldType.GEOSHAPE),
    b"WITHSUFFIXTRIE": _STRINGS,
    b"INDEXEMPTY": _STRINGS,
    b"INDEXMISSING": tuple(FieldType),
}


@dataclass(frozen=True, slots=True)
class Field:
    """One field of a schema. `path` locates the value in a document, and queries use `name`."""

    path: bytes
    name: bytes
    type: FieldType
    flags: frozenset[bytes] = frozenset()
    weight: float = 1.0
    separator: bytes = b""
    is_phonetic: bool = False
    vector: VectorSchema | None = None

    @property
    def is_sortable(self) -> bool:
        return b"SORTABLE" in self.flags

    @property
    def is_unf(self) -> bool:
        """Whether sort values keep their case."""
        return b"UNF" in self.flags

    @property
    def is_indexed(self) -> bool:
        return b"NOINDEX" not in self.flags

    def describe(self) -> tuple[dict[bytes, bytes | int | float], list[bytes]]:
        """Return the entries and the flags for FT.INFO."""
        entries: dict[bytes, bytes | int | float] = {
            b"identifier": self.path,
            b"attribute": self.name,
            b"type": self.type.value,
        }
        if self.type is FieldType.TEXT:
            entries[b"WEIGHT"] = self.weight
        elif self.type is FieldType.TAG:
            entries[b"SEPARATOR"] = self.separator
        elif self.type is FieldType.GEOSHAPE:
            entries[b"coord_system"] = b"FLAT"
        elif self.vector is not None:
            entries |= self.vector.describe()
        return entries, [flag for flag in _FIELD_FLAGS if flag in self.flags]


@dataclass(frozen=True, slots=True)
class Definition:
    """Which keys an index covers, and how it indexes them. `stop_words` is None for the default list."""

    words: tuple[bytes, ...]
    fields: tuple[Field, ...] = ()
    is_json: bool = False
    prefixes: tuple[bytes, ...] = (b"",)
    filter: bytes | None = None
    language: bytes = ENGLISH
    language_field: bytes | None = None
    score: float = 1.0
    score_field: bytes | None = None
    payload_field: bytes | None = None
    stop_words: tuple[bytes, ...] | None = None
    flags: tuple[bytes, ...] = ()
    temporary_s: int = 0
    skips_initial_scan: bool = False

    def arguments(self) -> list[bytes]:
        """Return arguments from which `parse_definition` builds an equal definition."""
        return list(self.words)

    @property
    def reads_only_schema(self) -> bool:
        """Whether a document depends only on the fields of the schema."""
        others = (self.filter, self.language_field, self.score_field, self.payload_field)
        return all(other is None for other in others)

    def covers(self, key: bytes) -> bool:
        """Return whether a key has one of the prefixes."""
        return key.startswith(self.prefixes)

    def field(self, name: bytes) -> Field | None:
        """Return the field that queries call `name`."""
        for field in self.fields:
            if field.name == name:
                return field
        return None

    def altered(self, argv: Sequence[bytes]) -> Definition:
        """Return a definition with further fields. `argv` is the part of FT.ALTER after SCHEMA ADD."""
        added = _parse_fields(Arguments(list(argv), 0), self.is_json)
        definition = parse_definition([*self.words, *argv])
        if definition.fields != self.fields + added:
            raise CommandError(b"Field `%b` has the name of an option" % shown(argv[0]))
        return definition


def parse_definition(argv: Sequence[bytes]) -> Definition:
    """Parse the arguments of FT.CREATE after the index name, or raise CommandError."""
    arguments = Arguments(list(argv), 0)
    definition = Definition(tuple(argv))
    while not arguments.skip(b"SCHEMA"):
        if not arguments.has_more():
            raise CommandError(b"No schema found")
        definition = _with_option(definition, arguments)
    definition = replace(definition, fields=_parse_fields(arguments, definition.is_json))
    if definition.is_json:
        special = (definition.language_field, definition.score_field, definition.payload_field)
        for path in [*filter(None, special), *(field.path for field in definition.fields)]:
            _check_path(path)
    return definition


def _with_option(definition: Definition, arguments: Arguments) -> Definition:
    word = arguments.word()
    match option := word.upper():
        case b"ON":
            if (key_type := _value(arguments, option).upper()) not in (b"HASH", b"JSON"):
                raise CommandError(b"Invalid rule type `%b`: expected HASH or JSON" % shown(key_type))
            return replace(definition, is_json=key_type == b"JSON")
        case b"PREFIX":
            return replace(definition, prefixes=_counted(arguments, option) or (b"",))
        case b"FILTER":
            return replace(definition, filter=_value(arguments, option))
        case b"LANGUAGE":
            if (language := _value(arguments, option).lower()) not in LANGUAGES:
                raise CommandError(b"Invalid language `%b`" % shown(language))
            return replace(definition, language=language)
        case b"LANGUAGE_FIELD":
            return replace(definition, language_field=_value(arguments, option))
        case b"SCORE":
            return replace(definition, score=_number_up_to(arguments, option, 1))
        case b"SCORE_FIELD":
            return replace(definition, score_field=_value(arguments, option))
        case b"PAYLOAD_FIELD":
            return replace(definition, payload_field=_value(arguments, option))
        case b"STOPWORDS":
            return replace(definition, stop_words=tuple(map(lowered, _counted(arguments, option))))
        case b"TEMPORARY":
            error = b"Bad arguments for TEMPORARY: expected a positive number of seconds"
            seconds = integer_between(_value(arguments, option), 1, 1 << 40, error)
            return replace(definition, temporary_s=seconds)
        case b"INDEXALL":  # Redis can keep a list of all documents, which every index here has.
            if _value(arguments, option).upper() not in (b"ENABLE", b"DISABLE"):
                raise CommandError(b"Invalid argument for `INDEXALL`, use ENABLE/DISABLE")
            return definition
        case b"ASYNC" | b"NOSCOREIDX":  # Redis has kept these options of its first version without effect.
            return definition
        case b"SKIPINITIALSCAN":
            return replace(definition, skips_initial_scan=True)
    if option not in _INDEX_FLAGS:
        raise CommandError(b"Unknown argument `%b`" % shown(word))
    flags = {*definition.flags, option, *([b"NOHL"] if option == b"NOOFFSETS" else [])}
    return replace(definition, flags=tuple(flag for flag in _INDEX_FLAGS if flag in flags))


def _parse_fields(arguments: Arguments, is_json: bool) -> tuple[Field, ...]:
    fields: dict[bytes, Field] = {}
    while arguments.has_more():
        field = _parse_field(arguments, is_json)
        if fields.setdefault(field.name, field) is not field:
            raise CommandError(b"Duplicate field in schema - " + shown(field.name))
        if len(fields) > FIELDS_MAX:
            raise CommandError(b"Schema is limited to %d fields" % FIELDS_MAX)
    if not fields:
        raise CommandError(b"Fields arguments are missing")
    if sum(field.type is FieldType.TEXT for field in fields.values()) > TEXT_FIELDS_MAX:
        raise CommandError(b"Schema is limited to %d TEXT fields" % TEXT_FIELDS_MAX)
    return tuple(fields.values())


def _parse_field(arguments: Arguments, is_json: bool) -> Field:
    path = arguments.word()
    name = _value(arguments, b"AS") if arguments.skip(b"AS") else path
    if not arguments.has_more():
        raise CommandError(b"Field `%b` does not have a type" % shown(name))
    try:
        field = Field(path, name, FieldType(arguments.keyword()))
    except ValueError:
        raise CommandError(b"Invalid field type for field `%b`" % shown(name)) from None
    if field.type is FieldType.VECTOR:
        field = replace(field, vector=parse_vector_schema(arguments))
    elif field.type is FieldType.TAG and not is_json:
        field = replace(field, separator=b",")
    elif field.type is FieldType.GEOSHAPE and not arguments.skip(b"FLAT"):
        raise CommandError(b"GEOSHAPE SPHERICAL, which is the default, is not supported. Specify FLAT")
    while (extended := _with_field_option(field, arguments)) is not None:
        field = extended
    if field.is_sortable and (is_json or field.type is FieldType.NUMERIC or b"CASESENSITIVE" in field.flags):
        field = replace(field, flags=field.flags | {b"UNF"})
    if {b"NOINDEX", b"INDEXMISSING"} <= field.flags:
        raise CommandError(
            b"Field `%b` cannot be defined with both `NOINDEX` and `INDEXMISSING`" % shown(name)
        )
    return field


def _with_field_option(field: Field, arguments: Arguments) -> Field | None:
    """Consume one option of a field. Return None at the start of the next field."""
    if field.type in _FIELD_FLAGS.get(arguments.peek(), ()):
        return replace(field, flags=field.flags | {arguments.keyword()})
    if field.type is FieldType.TAG and arguments.skip(b"SEPARATOR"):
        if len(separator := _value(arguments, b"SEPARATOR")) != 1:
            raise CommandError(b"Tag separator must be a single character. Got `%b`" % shown(separator))
        return replace(field, separator=separator)
    if field.type is not FieldType.TEXT or _is_followed_by_type(arguments):
        return None
    if arguments.skip(b"WEIGHT"):
        return replace(field, weight=_number_up_to(arguments, b"WEIGHT", WEIGHT_MAX))
    if arguments.skip(b"PHONETIC"):
        if _value(arguments, b"PHONETIC") not in _PHONETIC_MATCHERS:
            raise CommandError(b"Bad arguments for PHONETIC: expected " + b", ".join(_PHONETIC_MATCHERS))
        return replace(field, is_phonetic=True)
    return None


def _is_followed_by_type(arguments: Arguments) -> bool:
    """Tell a field that is called "weight" from the option."""
    following = Arguments(arguments.argv, arguments.at + 1).peek()
    return following == b"AS" or any(following == field_type.value for field_type in FieldType)


def _value(arguments: Arguments, option: bytes) -> bytes:
    if not arguments.has_more():
        raise CommandError(b"Bad arguments for %b: Expected an argument, but none provided" % option)
    return arguments.word()


def _number_up_to(arguments: Arguments, option: bytes, most: int) -> float:
    error = b"Bad arguments for %b: expected a number from 0 to %d" % (option, most)
    if not 0 <= (value := number(_value(arguments, option), error)) <= most:
        raise CommandError(error)
    return value


def _counted(arguments: Arguments, option: bytes) -> tuple[bytes, ...]:
    error = b"Bad arguments for %b: expected a count and that many arguments" % option
    count = integer_between(_value(arguments, option), 0, arguments.left(), error)
    return tuple(arguments.word() for _ in range(count))


def _check_path(path: bytes) -> None:
    try:
        parse_path(path)
    except JsonError as error:
        raise CommandError(b"Invalid JSONPath '%b': %b" % (shown(path), shown(str(error).encode()))) from None
