"""Find the JSON writes whose effect depends on the release that runs them. `applier.py` copies their keys.

The target runs a replayed command as a client's command, under its own rules. The source can be any release
of Redis, Valkey or Redoubt, and so can the target. `redoubt.commands.json.propagation` lists the rules.
"""

from __future__ import annotations

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json.path_parser import parse_path
from redoubt.follow.calls import Call


def depends_on_release(call: Call) -> bool:
    """Return whether a JSON write can have another effect on the target than on the source."""
    name = call[0].upper()
    # Redoubt rounds the numbers of JSON.SET with FPHA to other digits than Redis stores.
    if name == b"JSON.SET" and any(word.upper() == b"FPHA" for word in call[4:]):
        return True
    if name == b"JSON.ARRPOP":  # The path may follow FORMAT.
        paths = call[2:]
    else:
        paths = call[2::3] if name == b"JSON.MSET" else call[2:3]
    if any(b"?" in path for path in paths):
        return True
    return name in (b"JSON.DEL", b"JSON.FORGET") and any(_may_empty_root(path) for path in paths)


def _may_empty_root(path: bytes) -> bool:
    try:
        return len(parse_path(path).steps) == 1
    except JsonError:
        return True
