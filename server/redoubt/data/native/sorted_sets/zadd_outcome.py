"""The outcomes of setting the score of a sorted set member.

ZADD counts ADDED members, and with CH also UPDATED members. SAME causes no notification. `listpack_edit.pxd`
defines the same values.
"""

from __future__ import annotations

from typing import Final

SAME: Final = 0
ADDED: Final = 1
UPDATED: Final = 2
