"""Show the progress of slow steps, such as downloads and builds.

A terminal gets one line that is updated in place. A log gets an occasional plain line. A closed output stream
is ignored.
"""

from __future__ import annotations

import sys
import time
from typing import Final, TextIO

PLAIN_INTERVAL_S: Final = 10.0
TERMINAL_INTERVAL_S: Final = 0.2


class Progress:
    """One running step. `update` is rate-limited, so call it as often as you like."""

    def __init__(self, title: str, out: TextIO | None = None) -> None:
        self._title = title
        self._out = out or sys.stderr
        self._is_terminal = self._out.isatty()
        self._began = time.monotonic()
        self._shown = 0.0 if self._is_terminal else self._began
        if not self._is_terminal:
            self._line(f"{title} ...")

    def update(self, detail: str) -> None:
        """Show `detail`, unless the last update was too recent."""
        now = time.monotonic()
        interval = TERMINAL_INTERVAL_S if self._is_terminal else PLAIN_INTERVAL_S
        if now - self._shown < interval:
            return
        self._shown = now
        text = f"{self._title}: {detail} ({now - self._began:.0f} s)"
        if self._is_terminal:
            self._write(f"\r\x1b[K{text[:110]}")
        else:
            self._line(text)

    def done(self, result: str = "done") -> None:
        """Show the step's result and duration."""
        text = f"{self._title}: {result} ({time.monotonic() - self._began:.1f} s)"
        self._write(f"\r\x1b[K{text}\n" if self._is_terminal else f"{text}\n")

    def _line(self, text: str) -> None:
        self._write(text + "\n")

    def _write(self, text: str) -> None:
        try:
            self._out.write(text)
            self._out.flush()
        except OSError, ValueError:
            pass
