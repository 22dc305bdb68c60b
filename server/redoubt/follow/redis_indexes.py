"""Reconstruct the search catalog of a Redis source, whose snapshot stores indexes in a private format.

FT.INFO gives the definitions. No command lists the aliases or the dictionaries, so only their changes in the
replication stream are known. The functions are pure. Source: the RESP2 replies of RediSearch 2 and Redis 8.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.follow.calls import Call
from redoubt.search.service.catalog import ALIAS, DICTIONARY, SYNONYMS, Identity

Entries = dict[Identity, tuple[bytes, ...] | None]
"""The words of each catalog entry. None stands for a deleted entry."""

_RULE_OPTIONS: Final = {
    b"key_type": b"ON",
    b"filter": b"FILTER",
    b"default_language": b"LANGUAGE",
    b"language_field": b"LANGUAGE_FIELD",
    b"default_score": b"SCORE",
    b"score_field": b"SCORE_FIELD",
    b"payload_field": b"PAYLOAD_FIELD",
}


def definition_of(info: list[Any]) -> list[bytes]:
    """Convert a reply of FT.INFO to the arguments of FT.CREATE. Raise ValueError if details are missing."""
    try:
        described = _pairs(plain(info))
        rule = _pairs(described[b"index_definition"])
        words = [
            word for name, option in _RULE_OPTIONS.items() if name in rule for word in (option, rule[name])
        ]
        words += [*_counted(b"PREFIX", rule[b"prefixes"]), *described.get(b"index_options", [])]
        if b"stopwords_list" in described:
            words += _counted(b"STOPWORDS", described[b"stopwords_list"])
        return [*words, b"SCHEMA", *[word for one in described[b"attributes"] for word in _field(one)]]
    except (KeyError, TypeError, AttributeError):
        raise ValueError("FT.INFO does not describe it completely") from None


def synonyms_of(index: bytes, dump: list[Any]) -> Entries:
    """Convert a reply of FT.SYNDUMP."""
    groups: dict[bytes, list[bytes]] = {}
    for term, names in _pairs(plain(dump)).items():
        for name in names:
            groups.setdefault(name, []).append(term)
    return {(0, SYNONYMS, index, name): tuple(sorted(terms)) for name, terms in groups.items()}


def entries_of_call(call: Call) -> Entries:
    """Return the aliases and dictionary terms that a replicated command changes."""
    name = call[0].upper()
    if b"ALIAS" in name:
        return {(0, ALIAS, call[1], b""): None if b"DEL" in name else (call[2],)}
    if b"DICT" in name:
        return {(0, DICTIONARY, call[1], term): None if b"DEL" in name else () for term in call[2:]}
    return {}


def plain(reply: Any) -> Any:
    """Turn the integers and simple strings of a reply into bytes."""
    if isinstance(reply, list):
        return [plain(element) for element in reply]
    return b"%d" % reply if isinstance(reply, int) else getattr(reply, "text", reply)


def _field(attribute: list[bytes]) -> list[bytes]:
    head, options = _pairs(attribute[:6]), attribute[6:]
    words = [head[b"identifier"], b"AS", head[b"attribute"], head[b"type"]]
    if head[b"type"] == b"VECTOR":
        parameters = _pairs(options)
        algorithm = parameters.pop(b"algorithm")
        parameters[b"TYPE"] = parameters.pop(b"data_type")
        flat = [word for name, value in parameters.items() for word in (name.upper(), value)]
        return [*words, *_counted(algorithm, flat), *options[len(options) // 2 * 2 :]]
    if options[:2] == [b"SEPARATOR", b""]:
        options = options[2:]
    return [*words, *[word for word in options if word != b"coord_system"]]


def _pairs(elements: list[Any]) -> dict[bytes, Any]:
    return dict(zip(elements[::2], elements[1::2], strict=False))


def _counted(option: bytes, words: list[bytes]) -> list[bytes]:
    return [option, b"%d" % len(words), *words]
