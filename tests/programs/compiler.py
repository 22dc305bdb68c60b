"""Download a C compiler and Python's headers for a machine that lacks them.

`python -m tests.programs.compiler` prints the shell commands that make a build use them. The compiler comes
from conda-forge, and the headers come from the machine's distribution.
"""

from __future__ import annotations

import os
import shlex
import shutil
import sysconfig
from pathlib import Path
from typing import Final

from devcluster import prebuilt
from testbed import debian

COMPILER: Final = "gcc==16.2.0"


def build_variables() -> dict[str, str]:
    """Return the environment variables that a build needs on this machine, which are usually none."""
    variables = {}
    if shutil.which(os.environ.get("CC", "cc").split()[0]) is None:
        variables["CC"] = str(prebuilt.install(COMPILER) / "gcc")
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        name = f"python{sysconfig.get_python_version()}"
        headers = debian.unpack_with_dependencies(f"lib{name}-dev") / "usr/include"
        variables["CPATH"] = f"{headers / name}:{headers}"
    return variables


if __name__ == "__main__":
    for variable, value in build_variables().items():
        print(f"export {variable}={shlex.quote(value)}")
