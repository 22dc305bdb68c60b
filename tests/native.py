"""Build the Cython modules without mypyc, and load them in place of their Python twins.

    python -m tests.native                                 # build the modules that changed
    python -m pytest -p tests.native tests/redoubt/data    # build them, then test with them

The rest of the server stays interpreted. Server processes that `testbed.processes` starts load the same
modules. The libraries are stored in the cache ($REDOUBT_CACHE, default ~/.cache/redoubt) under a digest of
their sources. They are never stored beside the sources, where they would hide every later edit.

`tests.sanitizers` uses this module to build the same libraries with ASan and UBSan.
"""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path
from typing import Final

from testbed import native_loader

SERVER: Final = Path(__file__).resolve().parent.parent / "server"
# -O0 compiles fastest, and the interpreted code around these modules takes most of the run time.
FLAGS: Final = ("-O0", "-w", "-shared", "-fPIC", "-fwrapv", "-pipe")
# The release build has -fwrapv too, so signed overflow is defined and UBSan does not report it.
SANITIZER_FLAGS: Final = (
    "-g1", "-fsanitize=address,undefined,float-cast-overflow", "-fsanitize-coverage=trace-pc",
)  # fmt: skip
COVERAGE_CALLBACK: Final = Path(__file__).resolve().parent / "fuzz" / "edges.c"
CIMPORT: Final = re.compile(r"^\s*(?:from ([\w.]+) cimport|cimport ([\w.]+))", re.MULTILINE)
INCLUDE: Final = re.compile(r'(?:include|extern from) "([^"]+)"')
LUA_KERNEL: Final = SERVER / "redoubt" / "scripting" / "interpreter.pyx"
# The cache keeps the most recently used libraries: enough for several branches.
LIBRARIES_MAX: Final = 200


def build(source_root: Path = SERVER) -> dict[str, Path]:
    """Compile each .pyx file that is not in the cache. Return the libraries by module name."""
    directory = Path(os.environ.get("REDOUBT_CACHE") or Path.home() / ".cache" / "redoubt") / "native"
    directory.mkdir(parents=True, exist_ok=True)
    libraries: dict[str, Path] = {}
    with tempfile.TemporaryDirectory(dir=directory) as work, ThreadPoolExecutor(os.cpu_count()) as pool:
        jobs = []
        for source in sorted(source_root.rglob("*.pyx")):
            name = ".".join(source.relative_to(source_root).with_suffix("").parts)
            digest = hashlib.sha256(inputs(source, source_root)).hexdigest()[:16]
            library = libraries[name] = directory / f"{name}-{digest}.so"
            if library.exists():
                library.touch()
                continue
            print(f"Compiling {name}", file=sys.stderr)
            c_file = Path(work, f"{name}.c")
            translate(source, source_root, c_file)
            includes = [source.parent]
            if source == LUA_KERNEL:
                includes.append(lua_source(Path(work, "lua")))
            jobs.append(pool.submit(compile_library, c_file, includes, library))
        for job in jobs:
            job.result()
    for unused in sorted(directory.glob("*.so"), key=os.path.getmtime)[:-LIBRARIES_MAX]:
        unused.unlink(missing_ok=True)
    return libraries


def inputs(source: Path, source_root: Path) -> bytes:
    """Return everything that determines a library: the tools, the .pyx file and the files that it uses."""
    tools = [sys.version, sysconfig.get_platform(), version("cython"), *compiler(), *flags()]
    files = [source]
    for path in files:
        text = path.read_text(encoding="utf-8")
        modules = ["".join(names).replace(".", "/") for names in CIMPORT.findall(text)]
        used = [path.with_suffix(".pxd"), *(source_root / f"{module}.pxd" for module in modules)]
        used += [base / name for name in INCLUDE.findall(text) for base in (path.parent, source_root)]
        files += [one for one in dict.fromkeys(map(Path.resolve, used)) if one.is_file() and one not in files]
    if source == LUA_KERNEL:
        files += sorted((SERVER / "redoubt_build").glob("lua_*.py"))
    files += extra_sources()
    return b"\0".join([*map(str.encode, tools), *map(Path.read_bytes, files)])


def lua_source(directory: Path) -> Path:
    """Write the patched source of Lua into a directory, as the build backend does."""
    subprocess.run(
        [sys.executable, "-m", "redoubt_build.lua_source", directory.resolve()], cwd=SERVER, check=True
    )
    return directory


def compiler() -> list[str]:
    """Return the command of the C compiler."""
    return shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")


def flags() -> tuple[str, ...]:
    """Return the flags of the C compiler."""
    return (*FLAGS, *SANITIZER_FLAGS) if native_loader.is_sanitized() else FLAGS


def extra_sources() -> list[Path]:
    """Return the C files that every library contains."""
    return [COVERAGE_CALLBACK] if native_loader.is_sanitized() else []


def translate(source: Path, source_root: Path, c_file: Path) -> None:
    """Translate a Cython module to C."""
    # Cython is slow to import, and most runs have nothing to translate.
    from Cython.Compiler import Main

    result = Main.compile(str(source), include_path=[str(source_root)], output_file=str(c_file))
    if result.num_errors:
        sys.exit(f"Cython could not translate {source}. See the errors above.")


def compile_library(c_file: Path, directories: list[Path], library: Path) -> None:
    """Compile a C file. The library appears atomically, so concurrent builds are safe."""
    draft = c_file.with_suffix(".so")
    includes = [f"-I{directory}" for directory in (sysconfig.get_path("include"), *directories)]
    subprocess.run([*compiler(), *flags(), *includes, c_file, *extra_sources(), "-o", draft], check=True)
    draft.replace(library)


def pytest_addoption() -> None:
    """Activate the modules. pytest calls this hook before it imports any conftest.py or test."""
    native_loader.activate(build())


def pytest_collection_finish() -> None:
    """Keep ASan out of the programs that tests start. With xdist, only the workers call this hook."""
    if native_loader.is_sanitized():
        os.environ.pop("LD_PRELOAD", None)


def pytest_report_header() -> str:
    """Show that this run uses the Cython modules."""
    return f"Cython modules: {len(native_loader.active())} loaded in place of their Python twins"


if __name__ == "__main__":
    print(f"{len(build())} Cython modules are up to date.")
