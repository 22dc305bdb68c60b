"""Counts and logs the internal errors that the server survives.

An error on one connection or in one background job must not stop the others. The loops over sessions, sockets
and jobs therefore catch every exception, and report it here.
"""

from __future__ import annotations

import logging
import sys
from typing import Final

log = logging.getLogger("redoubt")

# A fault that repeats at every tick must not fill the disk with tracebacks.
FAULTS_LOGGED_MAX: Final = 100


class Faults:
    """The internal errors of one server."""

    def __init__(self) -> None:
        self.count = 0
        self.are_survived = False  # Only the runtime sets this. Tests and simulations must see each error.

    def report(self, where: str) -> None:
        """Log the exception that is being handled."""
        error = sys.exception()
        if error is not None and not self.are_survived:
            raise error
        self.count += 1
        if self.count <= FAULTS_LOGGED_MAX:
            log.exception("Internal error #%d while %s. Please report this bug.", self.count, where)
