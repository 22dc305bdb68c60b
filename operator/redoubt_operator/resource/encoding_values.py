"""The directives that decide how much memory a dataset takes when a server loads it.

A server on a retained volume loads its data before the operator can try a directive with CONFIG SET. Without
these directives, data that fitted before may not fit. The patterns match only values that are safe in
redis.conf, and a test compares them with the server's own parser.
"""

import re
from collections.abc import Mapping
from typing import Final

_COUNT: Final = "0|[1-9][0-9]{0,8}"
_SIZE: Final = f"({_COUNT})([km]b?)?"

COMPRESSION: Final = "value-compression"
COMPRESSION_MIN_BYTES: Final = "value-compression-min-bytes"
COMPRESSION_DIRECTIVES: Final = (COMPRESSION, COMPRESSION_MIN_BYTES)
ALGORITHMS: Final = ("no", "lz4", "zstd")  # From the weakest to the strongest.

ENCODING_VALUES: Final = {
    COMPRESSION: "|".join(ALGORITHMS),
    COMPRESSION_MIN_BYTES: _SIZE,
    "list-compress-depth": _COUNT,
    "set-max-intset-entries": _COUNT,
    "set-max-listpack-entries": _COUNT,
    "set-max-listpack-value": _COUNT,
    **{
        name.format(encoding): pattern
        for encoding in ("listpack", "ziplist")
        for name, pattern in {
            "hash-max-{}-entries": _COUNT,
            "hash-max-{}-value": _SIZE,
            "list-max-{}-size": f"-[1-5]|{_COUNT}",
            "zset-max-{}-entries": _COUNT,
            "zset-max-{}-value": _SIZE,
        }.items()
    },
}


def valid_encodings(config: Mapping[str, str]) -> frozenset[str]:
    """Return the names of these directives that have a valid value in `spec.config`."""
    return frozenset(
        name
        for name, pattern in ENCODING_VALUES.items()
        if re.fullmatch(pattern, config.get(name, ""), re.IGNORECASE | re.ASCII)
    )
