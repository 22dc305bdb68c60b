"""Name the keys that `redoubt-follow` keeps on its target. `follow/target_shards.py` explains their contents.

The keys describe one target of one migration, so neither a migration nor a restore copies them.
"""

from __future__ import annotations

import re
from typing import Final

CONTROL: Final = b"redoubt:follow"
OWN_KEY: Final = re.compile(rb"redoubt:follow(:\{\d+\}(:probe:\w+)?)?")


def is_own(database: int, key: bytes) -> bool:
    """Return whether a key belongs to redoubt-follow. Such keys are neither copied nor compared.

    A source has such keys after being the target of another redoubt-follow.
    """
    return key.startswith(CONTROL) and not database and OWN_KEY.fullmatch(key) is not None
