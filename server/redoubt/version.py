"""Redoubt's own version, and the Redis version that it is compatible with.

Clients and tools enable features by the `redis_version` in INFO and HELLO. `reported-redis-version` can pin
another version, so report `Config.reported_version()`. A test keeps `REDOUBT_VERSION`
equal to the version of the distribution.
"""

from __future__ import annotations

from typing import Final

REDIS_VERSION: Final = "8.8.0"
REDIS_VERSION_NUMBER: Final = 80800
REDOUBT_VERSION: Final = "0.1.0"
