"""The plugin's output: unlimited width for a pipe, and the window's width for a terminal.

Colours appear only on terminals, honour NO_COLOR, and never carry information alone.
"""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterable
from typing import Final

from rich.console import Console
from rich.text import Text

# The nominal size of a pipe, because rich needs a number.
PIPE_COLUMNS: Final = 100_000
PIPE_LINES: Final = 1_000


def open_console() -> Console:
    """Return a console for standard output. A terminal of unknown size counts as wide."""
    is_terminal = sys.stdout.isatty()
    columns, lines = shutil.get_terminal_size((PIPE_COLUMNS, PIPE_LINES)) if is_terminal else (0, 0)
    return Console(
        force_terminal=is_terminal,
        width=columns or PIPE_COLUMNS,
        height=lines or PIPE_LINES,
        highlight=False,
        markup=False,
        emoji=False,
    )


def width_of(console: Console) -> int | None:
    """Return the terminal's width, or None if the output is not a terminal."""
    return console.width if console.is_terminal else None


def print_lines(console: Console, lines: Iterable[Text]) -> None:
    """Print lines, and let the terminal wrap long ones so that they can be copied whole."""
    for line in lines:
        console.print(line, soft_wrap=True)
