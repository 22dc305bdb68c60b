"""Keep the command history in the same file as redis-cli.

The file is ~/.rediscli_history, or $REDISCLI_HISTFILE. Commands that may contain a password are never saved.
"""

from __future__ import annotations

import os
from pathlib import Path

from redoubt.cli.session import read_line
from redoubt.statistics.slowlog import SECRET_DIRECTIVES


def history_file() -> Path:
    """Return the path of the history file."""
    return Path(os.environ.get("REDISCLI_HISTFILE") or Path.home() / ".rediscli_history")


def append_history(history: Path, line: str) -> None:
    """Append a line to the history, unless the line may contain a password or the file is not writable."""
    text = os.fsencode(line)
    # A line with unbalanced quotes cannot be parsed, and may still contain a password.
    if is_secret(read_line(text)[0] or text.split()) or history == Path(os.devnull):
        return
    try:
        descriptor = os.open(history, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    except OSError:
        return
    with open(descriptor, "a", errors="surrogateescape") as file:
        file.write(line.replace("\n", " ") + "\n")


def is_secret(words: list[bytes]) -> bool:
    """Return whether a command may contain a password."""
    name, *rest = [word.upper() for word in words] or [b""]
    if name == b"AUTH" or (name == b"ACL" and rest[:1] in ([b"SETUSER"], [b"DELUSER"])):
        return True
    if name in (b"HELLO", b"MIGRATE"):
        return any(word in (b"AUTH", b"AUTH2") for word in rest)
    return (
        name == b"CONFIG" and rest[:1] == [b"SET"] and any(word.lower() in SECRET_DIRECTIVES for word in rest)
    )
