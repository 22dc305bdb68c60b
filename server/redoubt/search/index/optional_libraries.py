"""Import the libraries that only some schemas need.

GEOSHAPE needs shapely and PHONETIC needs DoubleMetaphone. Other indexes do not pay for their memory.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any

from redoubt.resp.replies import CommandError


def library(name: str) -> Any:
    """Return a module, or raise CommandError."""
    try:
        return import_module(name)
    except ImportError:
        raise CommandError(b"ERR the schema needs %b. Install redoubt[search]" % name.encode()) from None
