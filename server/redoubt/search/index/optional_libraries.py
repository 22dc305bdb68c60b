"""Import the libraries that only some schemas need.

GEOSHAPE needs shapely and PHONETIC needs DoubleMetaphone. Other indexes do not pay for their memory.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any

from redoubt.data.vectors.libraries import library_error, limit_threads
from redoubt.search.schema import Definition, FieldType


def library(name: str) -> Any:
    """Return a module, or raise CommandError."""
    limit_threads()  # shapely imports numpy.
    try:
        return import_module(name)
    except ImportError:
        # The advice names the package, because the search extra omits DoubleMetaphone on Python 3.14.
        advice = f"Install it with: {sys.executable} -m pip install {name}"
        raise library_error(f"the Python package {name} is missing. {advice}") from None


def require_field_libraries(definition: Definition) -> None:
    """Raise CommandError if a field needs a library that is not installed."""
    for field in definition.fields:
        if field.is_phonetic:
            library("doublemetaphone")
        elif field.type is FieldType.GEOSHAPE:
            library("shapely")
