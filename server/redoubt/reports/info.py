"""The registry and the text format of INFO sections.

Components register functions that return fields. Several functions can add to one section, in order of
registration. Monitoring tools and clients parse the text, so the format, the names and the order match Redis.
Source: https://redis.io/docs/latest/commands/info/
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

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
    "keysizes", "search",
)  # fmt: skip
_TITLES: Final = {"cpu": "CPU"}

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


def text_of(section: str, fields: Fields) -> str:
    """Format one section with its header."""
    lines = [f"{field}:{value}\r\n" for field, value in fields]
    return f"# {_TITLES.get(section, section.capitalize())}\r\n" + "".join(lines)


def render(state: ServerState, asked: list[str]) -> bytes:
    """Format the requested sections in Redis's order. `asked` has lowercase section names or aliases."""
    names = set(asked)
    if not names or "default" in names:
        names.update(DEFAULT)
    if names & {"all", "everything"}:
        names.update(ORDER)
    parts = []
    for section in ORDER:
        if section in names:
            parts.append(text_of(section, collect(state, section)))
    return "\r\n".join(parts).encode("utf-8", "surrogateescape")
