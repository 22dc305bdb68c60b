"""The main module of a scratch server: a normal server that exits when its parent tool is gone.

The tool holds the write end of this process's standard input and never writes. The kernel closes the pipe
however the tool ends, SIGKILL included. Unlike PR_SET_PDEATHSIG, this lets the server remove its files.

Usage: python -m redoubt.backup.scratch_process DIRECTORY [--directive value ...]
"""

from __future__ import annotations

import os
import shutil
import sys
import threading
from typing import Final

DAMAGE_FILE: Final = "damage"
"""The server creates this file in DIRECTORY if it exits because its data is damaged."""


def main() -> int:
    """Run the server until shutdown, or until standard input is closed."""
    directory = sys.argv.pop(1)
    threading.Thread(target=_exit_with_parent, args=(directory,), daemon=True).start()
    # The import is slow, and the tool can die in the meantime.
    from redoubt.main import main as serve

    return serve(os.path.join(directory, DAMAGE_FILE))


def _exit_with_parent(directory: str) -> None:
    os.read(0, 1)
    shutil.rmtree(directory, ignore_errors=True)
    os._exit(1)


if __name__ == "__main__":
    sys.exit(main())
