"""Import the libraries that only some schemas need.

GEOSHAPE needs shapely, PHONETIC needs DoubleMetaphone, and Chinese text needs icu4py. Other indexes do not
pay for their memory.
"""

from __future__ import annotations

import sys
from typing import Any, Final

from redoubt.data.knn.libraries import imported, library_error, limit_threads
from redoubt.search.languages import CHINESE
from redoubt.search.schema import Definition, FieldType

WORD_BREAKER: Final = "icu4py.breakers"


def library(name: str) -> Any:
    """Return a module, or raise CommandError."""
    limit_threads()  # shapely imports numpy.
    if (module := imported(name)) is None:
        # The advice names the package, because the search extra omits DoubleMetaphone.
        package = name.partition(".")[0]
        advice = f"Install it with: {sys.executable} -m pip install {package}"
        raise library_error(f"the Python package {package} is missing. {advice}")
    return module


def require_field_libraries(definition: Definition) -> None:
    """Raise CommandError if a field needs a library that cannot be loaded."""
    for field in definition.fields:
        if field.is_phonetic:
            library("doublemetaphone")
        elif field.type is FieldType.GEOSHAPE:
            library("shapely")
        if field.type is FieldType.TEXT and definition.language == CHINESE:
            library(WORD_BREAKER)
