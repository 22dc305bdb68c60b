"""Sets the process title that `ps` and `top` show, from `proc-title-template`.

The kernel shows the memory that held the original arguments, so the title overwrites that memory and is
truncated to its size. Python has already copied the arguments. Sources: arg_start and arg_end in proc(5), and
Redis's template syntax.
"""

from __future__ import annotations

import ctypes
import os
import re
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.config.config import Config

VARIABLE: Final = re.compile(r"\{([^{}]*)\}")
# The index of arg_start in /proc/self/stat, counted after the program name, which may contain spaces.
ARGUMENTS_START: Final = 45
STAT: Final = "/proc/self/stat"


def expand(template: str, title: str, config: Config) -> str | None:
    """Expand a title template. Return None if it contains an unknown variable."""
    port = config.port or config.tls_port
    address = f"{config.bind[0].removeprefix('-') if config.bind else '*'}:{port}"
    values = {
        "title": title,
        "listen-addr": address if port else config.unixsocket,
        "server-mode": "[cluster]" if config.cluster_enabled else "",
        "port": str(config.port),
        "tls-port": str(config.tls_port),
        "unixsocket": config.unixsocket,
        "config-file": config.file_path,
    }
    if any(name not in values for name in VARIABLE.findall(template)):
        return None
    return VARIABLE.sub(lambda found: values[found[1]], template).strip()


def program() -> str:
    """Return the program's name, or redoubt-server if it was started as a Python module."""
    return "redoubt-server" if sys.argv[0].endswith((".py", "-c")) else sys.argv[0]


def show(title: str) -> None:
    """Set the process title. Do nothing on a system without /proc."""
    try:
        with open(STAT, encoding="utf-8", errors="replace") as file:
            fields = file.read().rpartition(")")[2].split()
        start, end = int(fields[ARGUMENTS_START]), int(fields[ARGUMENTS_START + 1])
    except OSError, ValueError, IndexError:
        return
    room = end - start
    if start and room > 1:
        # Keep the final NUL, or the kernel would read on into the environment.
        ctypes.memmove(start, os.fsencode(title)[: room - 1].ljust(room, b"\0"), room)
