"""The registry and the text format of INFO sections.

Components register functions that return fields. Several functions can add to one section, in order of
registration. Monitoring tools and clients parse the text, so the format, the names and the order match Redis.
Source: https://redis.io/docs/latest/commands/info/
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.data.native.text.info_text import joined_fields

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

Fields = list[tuple[str, str | int]]
Section = Callable[["ServerState"], Fields]

# The default sections, and all sections, in Redis's order.
DEFAULT: Final = (
    "server", "clients", "memory", "persistence", "stats", "replication", "cpu", "modules", "errorstats",
    "cluster", "keyspace",
)  # fmt: skip
ORDER: Final = (
    *DEFAULT[:7], "hotkeys", "modules", "commandstats", "errorstats", "latencystats", *DEFAULT[9:],
    "keysizes", "cache", "search", "waits",
)  # fmt: skip
_HEADERS: Final = {
    name: f"# {'CPU' if name == 'cpu' else name.capitalize()}\r\n" for name in (*ORDER, "sentinel")
}

_SECTIONS: Final[dict[str, list[Section]]] = {name: [] for name in ORDER}


def register(section: str, fields: Section) -> None:
    """Append a function's fields to a section."""
    assert section in _SECTIONS, section
    _SECTIONS[section].append(fields)


def collect(state: ServerState, section: str) -> Fields:
    """Return the fields of one section."""
    found: Fields = []
    for fields in _SECTIONS[section]:
        found.extend(fields(state))
    return found


def text_of(section: str, fields: Fields) -> bytes:
    """Format one section with its header."""
    return joined_fields([_HEADERS[section], fields])


def render(state: ServerState, asked: list[str]) -> bytes:
    """Format the requested sections in Redis's order. `asked` has lowercase section names or aliases."""
    parts: list[str | Fields] = []
    for section in _selected(set(asked)) if asked else list(DEFAULT):
        if parts:
            parts.append("\r\n")
        parts.append(_HEADERS[section])
        for fields in _SECTIONS[section]:
            parts.append(fields(state))
    return joined_fields(parts)


def _selected(names: set[str]) -> list[str]:
    if "default" in names:
        names.update(DEFAULT)
    if "all" in names or "everything" in names:
        return list(ORDER)
    return [section for section in ORDER if section in names]
