"""The main loop and the payload that the Python applications share."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from typing import Any, Final

# Only a lost job or a hung server reaches this timeout.
TIMEOUT_S: Final = 120


def server_url() -> str:
    address = f":{os.environ['REDIS_PASSWORD']}@localhost:{sys.argv[1]}/0"
    if "SSL_CERT_FILE" in os.environ:
        return f"rediss://{address}?ssl_cert_reqs=required"
    return f"redis://{address.replace('@localhost', '@127.0.0.1')}"


def run_bursts(burst: Callable[[range], None]) -> int:
    """Call `burst` with the unit numbers for each count on standard input. Return the total count."""
    total = 0
    for count in map(int, sys.stdin):
        burst(range(total, total + count))
        total += count
        print("done", flush=True)
    return total


def expect(subject: str, actual: object, expected: object) -> None:
    """Raise an error unless a result is as expected. Unlike `assert`, this check survives `python -O`."""
    if actual != expected:
        raise RuntimeError(f"{subject}: expected {expected!r:.300}, got {actual!r:.300}")


def order(number: int) -> dict[str, Any]:
    """Return an order of about 300 bytes as JSON."""
    return {
        "id": number,
        "email": f"customer{number}@example.com",
        "address": {"street": f"{number % 200} Harbour Road", "city": "Wellington", "postcode": "6011"},
        "items": [
            {"sku": f"SKU-{(number + line) % 1000:06d}", "quantity": line, "cents": 1999 + number % 500}
            for line in (1, 2, 3)
        ],
    }
