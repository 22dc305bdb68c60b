"""Decides when the kernel may give this process transparent huge pages (THP).

With THP set to `always`, the kernel backs sparse ranges with huge pages, and khugepaged fills the pages that
the server has released. `disable-thp` prevents both. The same process flag also forbids the collapsing of
full ranges, so `redoubt.runtime.system.huge_pages` lifts the flag for the duration of each collapse.

Sources: prctl(2), and the kernel's transhuge.rst.
"""

from __future__ import annotations

import ctypes
from typing import Final

PR_SET_THP_DISABLE: Final = 41


class ThpSwitch:
    """The only writer of the process's THP flag. A kernel without the flag ignores all changes."""

    def __init__(self) -> None:
        self._system = ctypes.CDLL(None)
        self._is_configured_off = False
        self._is_collapsing = False
        self._is_memory_low = False

    def configure(self, is_disabled: bool) -> None:
        """Apply `disable-thp`."""
        self._is_configured_off = is_disabled
        self._apply()

    def set_memory_low(self, is_low: bool) -> None:
        """Forbid all new huge pages near the hard memory limit."""
        if is_low != self._is_memory_low:
            self._is_memory_low = is_low
            self._apply()

    def set_collapsing(self, is_collapsing: bool) -> None:
        """Begin or end a collapse. A worker thread calls this method."""
        self._is_collapsing = is_collapsing
        self._apply()

    def _is_disabled(self) -> bool:
        return self._is_memory_low or (self._is_configured_off and not self._is_collapsing)

    def _apply(self) -> None:
        # The other thread may change the state during the call. A lock could be inherited by a forked child.
        while True:
            is_disabled = self._is_disabled()
            self._system.prctl(PR_SET_THP_DISABLE, int(is_disabled), 0, 0, 0)
            if is_disabled == self._is_disabled():
                return


THP_SWITCH: Final = ThpSwitch()
