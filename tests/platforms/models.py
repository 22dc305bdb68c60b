"""Run the server on a model of another kernel: a C file that replaces functions of libc."""

from __future__ import annotations

import os
import shlex
import subprocess
from pathlib import Path

from testbed.processes import server_command
from tests.programs.compiler import build_variables


def modeled_command(model: str, directory: Path) -> list[str]:
    """Compile a model into `directory`, and return the command that starts the server with the model."""
    source, library = Path(__file__).with_name(f"{model}.c"), directory / f"{model}.so"
    variables = os.environ | build_variables()
    compiler = shlex.split(variables.get("CC", "cc"))
    subprocess.run([*compiler, "-shared", "-fPIC", source, "-o", library], env=variables, check=True)
    return ["/usr/bin/env", f"LD_PRELOAD={library}", *server_command()]
