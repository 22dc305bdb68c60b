"""JSON writes that 9e8ae098 applies by other rules than later releases, and the writer of their fixture.

    .venv/bin/python -m tests.compatibility.json_rules ../old/.venv/bin

The fixture has the AOF of that release, and the documents that its server returned after the writes.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Final

from testbed.process_cluster import ask
from tests.compatibility.write_newer_types import Release

ORDERS: Final = json.dumps(
    [
        {"n": number, "on": True, "s": "a", "tags": tags}
        for number, tags in enumerate([["new"], ["new", "gift"], ["old", "gift"], ["gift", "new"]], 1)
    ]
)
NEW: Final = '$[?(@.tags[*]=="new")]'
# For each key: its first value, and a write with KEY in place of the key.
WRITES: Final[dict[str, tuple[str, list[str]]]] = {
    "object": ('{"a":1}', ["JSON.DEL", "KEY", "$.a"]),
    "array": ("[1,2]", ["JSON.FORGET", "KEY", "[*]"]),
    "del": (ORDERS, ["JSON.DEL", "KEY", '$[?(@.tags[*]!="new")]']),
    "set": (ORDERS, ["JSON.SET", "KEY", f"{NEW}.n", "0", "XX"]),
    "mset": (ORDERS, ["JSON.MSET", "KEY", "$[2].tags[0]", '"new"', "KEY", f"{NEW}.n", "0"]),
    "merge": (ORDERS, ["JSON.MERGE", "KEY", NEW, '{"on":null}']),
    "clear": (ORDERS, ["JSON.CLEAR", "KEY", f"{NEW}.*"]),
    "numincrby": (ORDERS, ["JSON.NUMINCRBY", "KEY", f"{NEW}['n','n']", "10"]),
    "toggle": (ORDERS, ["JSON.TOGGLE", "KEY", f"{NEW[1:]}.on"]),
    "strappend": (ORDERS, ["JSON.STRAPPEND", "KEY", f"{NEW}.s", '"b"']),
    "arrinsert": (ORDERS, ["JSON.ARRINSERT", "KEY", f"{NEW}.tags", "0", "1"]),
    "arrpop": (ORDERS, ["JSON.ARRPOP", "KEY", f"{NEW}.tags", "0"]),
}


def commands() -> list[list[str]]:
    """Return the commands that create and change all keys."""
    return [
        [key if word == "KEY" else word for word in command]
        for key, (value, write) in WRITES.items()
        for command in (["JSON.SET", "KEY", "$", value], write)
    ]


def main() -> None:
    release = Release(Path(sys.argv[1]).absolute())
    folder = release.place("json-rules")
    with release.server("--dir", str(folder), "--appendonly", "yes") as server:
        for command in commands():
            ask(server, *command)
        documents = {key: ask(server, "JSON.GET", key).decode() for key in WRITES}
        assert server.terminate() == 0
    (folder / "expected.json").write_text(json.dumps(documents, indent=1) + "\n")


if __name__ == "__main__":
    main()
