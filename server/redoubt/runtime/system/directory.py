"""Keeps the working directory equal to the `dir` directive, which relative file names start from.

`enable-protected-configs` controls who may change `dir`. A change is refused while the AOF is enabled,
because the next start looks for the AOF in the new directory. Redis allows the change, and finds an old AOF
or none if it exits before the next rewrite.

`redoubt.main` registers this callback first, so that all other callbacks see the new directory.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from redoubt.config.config import Config


def follow_dir(config: Config) -> None:
    """Change the working directory whenever `dir` changes."""

    def apply() -> str:
        target = os.path.abspath(config.dir) if config.dir else ""
        try:
            if config.appendonly != "no" and not os.path.samefile(target, "."):
                return "cannot change dir while the AOF is enabled. Set appendonly to no first"
            os.chdir(target)
        except OSError as error:
            return os.strerror(error.errno or 0)
        config.dir = target
        return ""

    config.on_change("dir", apply)
