"""Import the libraries that only some schemas need.

GEOSHAPE needs shapely and PHONETIC needs DoubleMetaphone. Other indexes do not pay for their memory.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any

from redoubt.data.vectors.libraries import missing


def library(name: str) -> Any:
    """Return a module, or raise CommandError."""
    try:
        return import_module(name)
    except ImportError:
        raise missing(name) from None
