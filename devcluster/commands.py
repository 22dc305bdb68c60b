"""Run the system commands that build nodes and inject faults.

The command lines print a RuntimeError as one line, so a failure must name the command and its cause.
"""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

TIMEOUT_S: Final = 600  # Importing an image into a busy node takes minutes.


def run(*command: str | Path, input: str | None = None) -> str:
    """Return the output of a command. Raise RuntimeError with its error output if it fails."""
    done = subprocess.run(command, input=input, capture_output=True, text=True, timeout=TIMEOUT_S)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))} failed: {done.stderr.strip()}")
    return done.stdout
