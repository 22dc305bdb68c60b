"""The Redis modules whose commands are built into Redoubt.

Clients probe for a feature by the name of its module. MODULE LIST, HELLO, INFO and COMMAND therefore report
these modules as loaded. The prefix of a command's name determines its module.
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.replies import MapReply, Reply
from redoubt.version import REDIS_VERSION

# The modules of Redis 8 have the server's version, with two digits each for the minor and the patch number.
MODULE_VERSION: Final = int("".join([part.zfill(2) for part in REDIS_VERSION.split(".")]))
MODULES_BY_PREFIX: Final = {"json": "ReJSON", "bf": "bf", "ft": "search"}
VECTOR_SET_MODULE: Final = "vectorset"
MODULES: Final = [*MODULES_BY_PREFIX.values(), VECTOR_SET_MODULE]


def module_of(command_name: str) -> str:
    """Return the module of a command with this lower-case name, or an empty string for a core command."""
    if command_name.startswith("v"):  # no core command does
        return VECTOR_SET_MODULE
    return MODULES_BY_PREFIX.get(command_name.partition(".")[0], "")


def modules_reply() -> list[Reply]:
    """Return the reply of MODULE LIST, which is also part of the reply of HELLO."""
    return [
        MapReply([(b"name", name.encode()), (b"ver", MODULE_VERSION), (b"path", b"built-in"), (b"args", [])])
        for name in MODULES
    ]
