"""Runs the C compiler with this Python's flags and with CC, CFLAGS, CPPFLAGS and LDFLAGS.

The build calls the compiler directly, because setuptools cannot give the files of one extension different
flags or compile them in parallel. `obstacle` checks that the compiler works before the build relies on it.
"""

from __future__ import annotations

import os
import platform
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Final

# -w: looking for warnings in generated code takes a tenth of the compile time.
# -fno-plt: calls into the interpreter skip one jump.
# -pthread defines a macro. Unless every call has the flag, gcc silently ignores a precompiled header.
COMMON_FLAGS: Final = ("-fPIC", "-pthread", "-fwrapv", "-DNDEBUG", "-pipe", "-g0", "-w", "-fno-plt")


class CompileError(Exception):
    """The C compiler failed. The message contains its output."""


class Toolchain:
    """The C compiler and linker for extension modules of the running Python."""

    def __init__(self) -> None:
        default = (sysconfig.get_config_var("CC") or "cc").split()[0]
        self.compiler = _words("CC") or [default if shutil.which(default) else "cc"]
        self.flags = [
            *shlex.split(sysconfig.get_config_var("CFLAGS") or ""),
            *(f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")),
            *COMMON_FLAGS,
            *_words("CFLAGS"),
            *_words("CPPFLAGS"),
        ]
        self.link_flags = ["-shared", *_words("LDFLAGS")]

    def describe(self) -> str:
        """Return the compiler's version and flags."""
        return "\n".join([self._run(["--version"]), *self.compiler, *self.flags, *self.link_flags])

    def compile(self, source: Path, flags: list[str]) -> Path:
        """Compile a C file and return the object file, which is written beside it."""
        target = source.with_suffix(".o")
        self._run([*self.flags, *flags, "-c", str(source), "-o", str(target)])
        return target

    def link(self, inputs: list[Path], flags: list[str], target: Path) -> None:
        """Make a shared library from object files or C files."""
        target.parent.mkdir(parents=True, exist_ok=True)
        self._run([*self.flags, *flags, *map(str, inputs), *self.link_flags, "-o", str(target)])

    def precompile(self, header: Path, includes: list[str], flags: list[str]) -> list[str]:
        """Write and precompile a header. Return `flags` plus the flags that use the header, if it compiled.

        Each set of flags needs its own header: gcc 12 crashes on one from another optimization level.
        """
        header.write_text("".join(f'#include "{name}"\n' for name in includes), encoding="ascii")
        try:
            self._run([*self.flags, *flags, "-x", "c-header", str(header), "-o", f"{header}.gch"])
        except CompileError:
            return flags
        return [*flags, "-include", str(header)]

    def _run(self, arguments: list[str]) -> str:
        done = subprocess.run([*self.compiler, *arguments], capture_output=True, text=True, errors="replace")
        if done.returncode:
            raise CompileError(f"{self.compiler[0]} exited with status {done.returncode}:\n{done.stderr}")
        return done.stdout


def obstacle() -> str:
    """Return why this machine cannot compile the server, or an empty string if it can."""
    if (sys.platform, sys.byteorder) != ("linux", "little") or sys.maxsize < 2**32:
        return "compiling needs 64-bit, little-endian Linux."
    if platform.python_implementation() != "CPython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "compiling needs CPython with the GIL."
    toolchain = Toolchain()
    if not shutil.which(toolchain.compiler[0]):
        return f"the C compiler {toolchain.compiler[0]} was not found. Install it: apt-get install gcc"
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory, "probe.c")
        broken = f"the C compiler {toolchain.compiler[0]} does not work. Check CC, or install libc6-dev"
        no_headers = "Python.h cannot be compiled. Install the headers: apt-get install python3-dev"
        for text, problem in (("int probe;\n", broken), ("#include <Python.h>\n", no_headers)):
            source.write_text(text, encoding="ascii")
            try:
                toolchain.link([source], [], source.with_suffix(".so"))
            except (CompileError, OSError) as error:
                return f"{problem}\n{error}"
    return ""


def _words(variable: str) -> list[str]:
    return shlex.split(os.environ.get(variable, ""))
