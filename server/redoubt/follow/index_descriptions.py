"""Convert a reply of FT.INFO to the arguments of FT.CREATE, and name the options that the reply lacks.

The functions are pure. Source: the RESP2 replies of RediSearch 2, Redis 8.8 and valkey-search 1.0 to 1.2.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final, NamedTuple

from redoubt.search.languages import shown

COMPRESSION_PARAMETERS: Final = (b"COMPRESSION", b"TRAINING_THRESHOLD", b"REDUCE")
_RULE_OPTIONS: Final = {
    b"key_type": b"ON",
    b"filter": b"FILTER",
    b"default_language": b"LANGUAGE",
    b"language_field": b"LANGUAGE_FIELD",
    b"score_field": b"SCORE_FIELD",
    b"payload_field": b"PAYLOAD_FIELD",
}
# Redis lists a flag as one word. valkey-search follows it with 1 or 0, and spells two flags differently.
_FLAGS: Final = {b"NO_STEM": b"NOSTEM", b"WITH_SUFFIX_TRIE": b"WITHSUFFIXTRIE"} | {
    flag: flag
    for flag in b"CASESENSITIVE SORTABLE UNF NOSTEM NOINDEX WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING".split()
}
_STATISTICS: Final = (b"SIZE", b"CAPACITY", b"USER_INDEXED_MEMORY")
_VECTOR_NAMES: Final = {
    b"DATA_TYPE": b"TYPE", b"DIMENSIONS": b"DIM", b"NAME": b"ALGORITHM", b"REDUCED_DIM": b"REDUCE",
}  # fmt: skip
# The query-time parameters that Redis accepts in FT.CREATE, but leaves out of FT.INFO.
_UNREPORTED: Final = {b"HNSW": b"EF_RUNTIME", b"SVS-VAMANA": b"SEARCH_WINDOW_SIZE"}
# The text options of valkey-search that Redoubt lacks, each with the default, which Redoubt matches.
_VALKEY_TEXT_OPTIONS: Final = {
    b"punctuation": ("PUNCTUATION", b",.<>{}[]\"':;!@#$%^&*()-+=~/\\|?"),
    b"min_stem_size": ("MINSTEMSIZE", b"4"),
}


class Described(NamedTuple):
    """The arguments of FT.CREATE. Each loss names options that the source may have and the arguments lack."""

    words: list[bytes]
    losses: list[str]


def definition_of(info: list[Any], phonetic: Collection[bytes] = (), compresses: bool = True) -> Described:
    """Convert a reply. `phonetic` names the PHONETIC fields. Raise ValueError if details are missing."""
    try:
        entries = pairs(plain(info))
        described = Described([*_index_options(entries), b"SCHEMA"], [])
        for name, (option, default) in _VALKEY_TEXT_OPTIONS.items():
            if entries.get(name, default) != default:
                described.losses.append(f"{option} (not supported)")
        for attribute in entries[b"attributes"]:
            _add_field(described, attribute, phonetic, compresses)
        return described
    except KeyError, IndexError, TypeError, AttributeError:
        raise ValueError("FT.INFO does not describe it completely") from None


def plain(reply: Any) -> Any:
    """Turn the integers and simple strings of a reply into bytes."""
    if isinstance(reply, list):
        return [plain(element) for element in reply]
    return b"%d" % reply if isinstance(reply, int) else getattr(reply, "text", reply)


def pairs(elements: list[Any]) -> dict[bytes, Any]:
    """Read alternating names and values."""
    return dict(zip(elements[::2], elements[1::2], strict=False))


def quoted(name: bytes) -> str:
    """Return the name of an index or a field for a message."""
    return repr(shown(name).decode())


def _index_options(entries: dict[bytes, Any]) -> list[bytes]:
    rule = pairs(entries[b"index_definition"])
    words = [
        word for name, option in _RULE_OPTIONS.items() if rule.get(name) for word in (option, rule[name])
    ]
    words += [b"SCORE", rule.get(b"default_score", b"0")]  # Redis omits a score of 0.
    words += [*_counted(b"PREFIX", rule[b"prefixes"]), *entries.get(b"index_options", [])]
    if entries.get(b"with_offsets") == b"0":
        words.append(b"NOOFFSETS")
    for name in (b"stopwords_list", b"stop_words"):
        if name in entries:
            words += _counted(b"STOPWORDS", entries[name])
    return words


def _add_field(
    described: Described, attribute: list[Any], phonetic: Collection[bytes], compresses: bool
) -> None:
    values, flags = _read_attribute(attribute)
    name, words = values.pop(b"ATTRIBUTE"), described.words
    words += [values.pop(b"IDENTIFIER"), b"AS", name, field_type := values.pop(b"TYPE")]
    if field_type == b"VECTOR":
        algorithm, losses = _vector_parameters(values, compresses)
        words += _counted(algorithm, [word for pair in values.items() for word in pair])
        described.losses.extend(f"{options} of field {quoted(name)} ({why})" for options, why in losses)
    else:
        words += [values.pop(b"COORD_SYSTEM")] if field_type == b"GEOSHAPE" else []
        words += [word for pair in values.items() if pair[1] for word in pair]
        words += [b"PHONETIC", b"dm:en"] if name in phonetic else []
    words += flags


def _read_attribute(attribute: list[Any]) -> tuple[dict[bytes, Any], list[bytes]]:
    """Return the values by upper-case name, and the flags. valkey-search nests the values of a vector."""
    values: dict[bytes, Any] = {}
    flags, rest = [], attribute[::-1]
    while rest:
        name = rest.pop().upper()
        if name in _FLAGS:
            if rest[-1:] not in ([b"0"], [b"1"]) or rest.pop() == b"1":
                flags.append(_FLAGS[name])
        elif isinstance(value := rest.pop(), list):
            values |= _read_attribute(value)[0]
        elif name not in _STATISTICS:
            values[name] = value
    return values, flags


def _vector_parameters(values: dict[bytes, Any], compresses: bool) -> tuple[bytes, list[tuple[str, str]]]:
    """Leave only parameters of FT.CREATE in `values`. Return the algorithm, and each loss with its reason."""
    for reported, name in _VECTOR_NAMES.items():
        if reported in values:
            values[name] = values.pop(reported)
    algorithm, losses = values.pop(b"ALGORITHM"), []
    is_compressed = values.get(b"COMPRESSION", b"NO_COMPRESSION") != b"NO_COMPRESSION"
    if is_compressed and not compresses:
        losses.append((f"COMPRESSION {values[b'COMPRESSION'].decode()}", "not supported"))
    if not (is_compressed and compresses):
        for name in COMPRESSION_PARAMETERS:
            values.pop(name, None)
    # valkey-search reports EF_RUNTIME, and has no EPSILON.
    if (window := _UNREPORTED.get(algorithm)) is not None and window not in values:
        losses.append((f"any {window.decode()} or EPSILON", "FT.INFO does not report them"))
    return algorithm, losses


def _counted(option: bytes, words: list[bytes]) -> list[bytes]:
    return [option, b"%d" % len(words), *words]
