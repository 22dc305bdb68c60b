"""Tell whether a spec compresses less than another, so that the same data needs more memory.

A running server keeps its compressed values. They expand at its next load or full sync, which cannot evict.
`scaling/memory_fit.py` therefore checks such a change like a reduction of memory.
"""

from typing import Final

from redoubt_operator.plan.config.directive_values import size_bytes
from redoubt_operator.resource.encoding_values import (
    ALGORITHMS,
    COMPRESSION,
    COMPRESSION_MIN_BYTES,
    valid_encodings,
)
from redoubt_operator.resource.spec import ClusterSpec

MIN_BYTES_DEFAULT: Final = 1024


def compresses_less(spec: ClusterSpec, earlier: ClusterSpec) -> bool:
    """Return whether values that `earlier` has compressed can be larger under `spec`."""
    (strength, min_bytes), (earlier_strength, earlier_min_bytes) = _settings(spec), _settings(earlier)
    return earlier_strength > 0 and (strength < earlier_strength or min_bytes > earlier_min_bytes)


def _settings(spec: ClusterSpec) -> tuple[int, int]:
    """A server ignores an invalid value, and starts with the default."""
    config = {name: spec.config[name].lower() for name in valid_encodings(spec.config)}
    strength = ALGORITHMS.index(config.get(COMPRESSION, "no"))
    min_bytes = size_bytes(config.get(COMPRESSION_MIN_BYTES, ""))
    return strength, MIN_BYTES_DEFAULT if min_bytes is None else min_bytes
