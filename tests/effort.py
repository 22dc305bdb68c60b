"""How much repetition a test run uses.

`make test` runs every kind of check a few times. `make proof` sets REDOUBT_PROOF=1, which raises the counts
and selects the tests and parameters that are marked `proof`.
"""

from __future__ import annotations

import os
from typing import Final

IS_PROOF: Final = os.environ.get("REDOUBT_PROOF") == "1"


def effort[T](*, test: T, proof: T) -> T:
    """Return the count, size or list of seeds for this run."""
    return proof if IS_PROOF else test
