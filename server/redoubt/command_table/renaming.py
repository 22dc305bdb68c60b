"""The name mappings for `rename-command`. They are empty and cost nothing if no command is renamed.

Clients know only the new names. As in Redis, ACL rules, statistics, COMMAND and the server's internals use
the original names. `declare.find` replaces argv[0] with the original name. A later lookup, for example in
EXEC, recognizes that name by object identity, which client input can never match.

The replication stream and the AOF use the new names, as a redis-server with the same configuration expects.

Reference: the comment on rename-command in redis.conf, and the behaviour of redis-server 7.0.
"""

from __future__ import annotations

from typing import Final

ORIGINAL_NAMES: Final[dict[bytes, bytes]] = {}  # interns each lower-case original name
CLIENT_NAMES: Final[dict[bytes, bytes]] = {}  # lower-case client-facing name -> original name
# Replication generates these commands itself, so they are propagated under their original names.
UNCHANGED: Final = frozenset({b"exec", b"multi", b"ping", b"replconf", b"select"})
NEW_NAMES: Final[dict[bytes, bytes]] = {}  # original name -> new name, for renamed commands only


def set_names(names: dict[str, str], original_names: list[str]) -> None:
    """Fill the mappings. `names` maps client-facing names to original names."""
    ORIGINAL_NAMES.clear()
    CLIENT_NAMES.clear()
    NEW_NAMES.clear()
    if names == {name: name for name in original_names}:
        return
    for original_name in original_names:
        key = original_name.encode()
        ORIGINAL_NAMES[key] = key
    for name, original_name in names.items():
        client_name, original = (
            name.encode("utf-8", "surrogateescape"),
            ORIGINAL_NAMES[original_name.encode()],
        )
        CLIENT_NAMES[client_name.lower()] = original
        if client_name.lower() != original and original not in UNCHANGED:
            NEW_NAMES[original] = client_name


def is_resolved(name: bytes) -> bool:
    """Return whether `name` is an interned original name, as opposed to client input."""
    return ORIGINAL_NAMES.get(name) is name


def with_original_name(argv: list[bytes]) -> list[bytes]:
    """Resolve argv[0] in place for a call from a file or another server, which may use either name."""
    if argv[0].startswith(b"_") and argv[0][:4].upper() == b"_FT.":
        argv[0] = argv[0][1:]  # Redis 8 replicates search commands under internal names
    if ORIGINAL_NAMES:
        key = argv[0].lower()
        argv[0] = CLIENT_NAMES.get(key) or ORIGINAL_NAMES.get(key, argv[0])
    return argv


def with_configured_name(argv: list[bytes]) -> list[bytes]:
    """Return the call under its configured name, for replicas and the AOF."""
    name = NEW_NAMES.get(argv[0].lower())
    return argv if name is None else [name, *argv[1:]]
