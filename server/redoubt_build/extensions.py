"""Translates the server to C with mypyc and Cython, and compiles the C files on all CPUs.

mypyc produces one shared library, and for each module a small extension (a shim) that imports it from there.
The C compiler takes most of the time, so the plain build optimizes only where that pays: fully in the hot
modules, one level lower in the others, and not at all in code that runs once at import.

The profile-guided build (REDOUBT_PROFILED=1, gcc only) optimizes all modules fully. It compiles the command
path and the Cython modules twice, and runs a training workload in between.
"""

from __future__ import annotations

import gc
import os
import re
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path
from typing import Final

from setuptools import Extension

from redoubt_build import lua_source
from redoubt_build.modules import HOT, ROOT, SERVER, cython_modules, is_among, mypyc_modules
from redoubt_build.progress import counted, report
from redoubt_build.toolchain import Toolchain

# For each REDOUBT_OPT_LEVEL, the flag for hot modules, for other modules and for Cython modules.
LEVELS: Final = {
    "0": ("-O0", "-O0", "-O0"),
    "1": ("-O1", "-Og", "-O1"),
    "2": ("-O2", "-O1", "-O3"),
    "3": ("-O3", "-O2", "-O3"),
}
# A new version of Python or of a dependency can make a cast or an ignore comment redundant.
# Errors in interpreted modules are silent, because the build does not install the libraries of search.
MYPY_FLAGS: Final = (
    "--strict", "--no-warn-unused-ignores", "--no-warn-redundant-casts", "--follow-imports=silent",
)  # fmt: skip
# The definitions of the C functions that run once, when a module is imported.
IMPORT_CODE: Final = re.compile(
    r"^(?=(?:char CPyDef_\w+___top_level__|PyObject \*CPyInit\w+|(?:static )?int CPyExec_\w+)\([^;\n]*$)",
    re.MULTILINE,
)
UNOPTIMIZED: Final = '__attribute__((optimize("O0"))) '
MODULE_FILE_PREFIX: Final = "__native_redoubt___"
# The compiler needs 0.1 s to start and load the headers, so each run compiles several cold modules.
BATCH_MODULES: Final = 8
# With Python's default threshold, Cython spends a third of its time in garbage collection.
COLLECTION_THRESHOLD: Final = 200_000
# The training runs little else, so the other modules are compiled once and without a profile.
TRAINED: Final = (
    *HOT, "clients", "commands", "maintenance", "persist/codec", "persist/dump/file", "persist/rdb/payload",
    "persist/value_types", "replication/discard", "replication/master", "reports", "runtime/ticker",
    "cluster/cluster", "cluster/failover/manual_failover", "cluster/migration/manager",
    "cluster/migration/outcome", "cluster/synchronous/shard", "persist/aof/files", "persist/replay",
    "replication/buffer_budget", "replication/master_link", "replication/peer", "replication/popularity",
    "replication/replica", "replication/timestamps", "replication/write_throttle", "runtime/files/disk",
    "runtime/process", "scripting/service", "cluster/slot_sweeper", "cluster/migration/takings",
)  # fmt: skip
HOT_PATH: Final = ("bench.hot_path", "--repetitions", "3", "--tests", "all")
TRAINING: Final = (HOT_PATH, (*HOT_PATH, "--cluster"), (*HOT_PATH, "--form", "one"), ("bench.training",))


class Build:
    """One compilation of the server. `work` receives the C files and `target` the extension modules."""

    def __init__(self, work: Path, target: Path) -> None:
        level = os.environ.get("REDOUBT_OPT_LEVEL") or "2"
        if level not in LEVELS:
            raise ValueError(f"REDOUBT_OPT_LEVEL must be one of {', '.join(LEVELS)}, not {level!r}")
        self.hot_flag, self.cold_flag, self.cython_flag = LEVELS[level]
        self.is_profiled = os.environ.get("REDOUBT_PROFILED") == "1"
        # The name of this build in `redoubt-server --version`.
        self.optimization = "quick" if int(level) < 2 else "release" if self.is_profiled else "plain"
        self.work = work.resolve()
        self.target = target.resolve()
        self.toolchain = Toolchain()
        self.jobs = len(os.sched_getaffinity(0))
        self.pool = ThreadPoolExecutor(self.jobs)

    def describe(self) -> str:
        """Return everything apart from the sources that affects the result."""
        tools = [sys.version, sysconfig.get_platform(), version("mypy"), version("cython")]
        return "\n".join([*tools, self.toolchain.describe(), self.hot_flag, str(self.is_profiled)])

    def run(self) -> None:
        """Build all extension modules."""
        gc.set_threshold(COLLECTION_THRESHOLD)
        try:
            # Cython and mypyc use one CPU, so the others compile the Cython modules meanwhile.
            counting = self._counting_flags() if self.is_profiled else []
            kernels, started = [], []
            for name in counted("Translating the Cython modules", cython_modules()):
                kernels.append(self._cythonize(name))
                started.append(self._start(kernels[-1], [self.cython_flag, *counting]))
            library, *shims = self._mypycify()
            flags = self.toolchain.precompile(self.work / "shim.h", ["Python.h"], ["-O0"])
            started += [self._start(shim, flags) for shim in shims]
            for job in counted("Compiling the extension modules", started):
                job.result()
            if self.is_profiled:
                self._build_profiled(library, kernels)
            else:
                self._build_plain(library)
        finally:
            self.pool.shutdown(cancel_futures=True)

    def _cythonize(self, name: str) -> Extension:
        from Cython.Build import cythonize

        includes = [str((SERVER / name).parent)]
        if name == lua_source.KERNEL:
            includes.append(str(lua_source.prepare(self.work / "lua")))
        module = f"redoubt.{name.replace('/', '.')}"
        source = Extension(module, [f"server/redoubt/{name}.pyx"], include_dirs=includes)
        return cythonize(source, include_path=["server"], build_dir=str(self.work / "cython"), quiet=True)[0]

    def _mypycify(self) -> list[Extension]:
        """Return the library, followed by the shims."""
        from mypyc.build import mypycify

        paths = [f"server/redoubt/{name}.py" for name in mypyc_modules()]
        report(f"Translating {len(paths)} modules with mypyc, which takes a minute or two")
        flags = [*MYPY_FLAGS, f"--cache-dir={self.work / 'mypy'}"]
        return list(mypycify([*flags, *paths], multi_file=True, target_dir=str(self.work)))

    def _start(self, extension: Extension, flags: list[str]) -> Future[None]:
        sources = [Path(source) for source in extension.sources]
        flags = [*flags, *(f"-I{directory}" for directory in extension.include_dirs)]
        return self.pool.submit(self.toolchain.link, sources, flags, self._path(extension))

    def _build_plain(self, library: Extension) -> None:
        headers = sorted(path.name for path in self.work.glob("__native_*.h"))
        common = _library_flags(library)
        hot = self.toolchain.precompile(self.work / "hot.h", headers, [*common, self.hot_flag])
        cold = self.toolchain.precompile(self.work / "cold.h", headers, [*common, self.cold_flag])
        flags, cold_modules = {}, []
        for source in map(Path, library.sources):
            if source.name.startswith(MODULE_FILE_PREFIX):
                if is_among(_prepare_module(source), HOT):
                    flags[source] = hot
                else:
                    cold_modules.append(source)
            elif source.name.startswith("__native_"):  # the library's tables and its initialization
                flags[source] = [*common, "-O0"]
            else:  # mypyc's runtime
                flags[source] = hot
        flags |= dict.fromkeys(self._batches(cold_modules), cold)
        self.toolchain.link(self._compile("Compiling the server", flags), [], self._path(library))

    def _batches(self, modules: list[Path]) -> Iterator[Path]:
        """Concatenate C files. mypyc prefixes each name with its module, so names cannot collide."""
        for start in range(0, len(modules), BATCH_MODULES):
            batch = self.work / f"batch_{start}.c"
            batch.write_bytes(b"\n".join(map(Path.read_bytes, modules[start : start + BATCH_MODULES])))
            yield batch

    def _build_profiled(self, library: Extension, kernels: list[Extension]) -> None:
        common = [*_library_flags(library), self.hot_flag]
        trained, once = [], {}
        for source in map(Path, library.sources):
            if source.name.startswith(MODULE_FILE_PREFIX):
                is_trained = is_among(_prepare_module(source), TRAINED)
            else:
                is_trained = not source.name.startswith("__native_")  # mypyc's runtime
            if is_trained:
                trained.append(source)
            else:
                once[source] = common
        others = self._compile("Pass 1 of 3, compiling the untrained modules", once)
        counting = [*common, *self._counting_flags()]
        objects = self._compile("Pass 2 of 3, compiling for the training", dict.fromkeys(trained, counting))
        self.toolchain.link([*objects, *others], counting, self._path(library))
        self._train()
        using = [f"-fprofile-use={self.work / 'counts'}", "-fprofile-partial-training"]
        using.append("-fprofile-correction")  # The threads of the trained server share the counters.
        started = [self._start(one, [self.cython_flag, *using]) for one in kernels]
        # A command passes through a dozen modules, and only the linker can inline across them.
        inlining = [*common, *using, "-flto"]
        objects = self._compile("Pass 3 of 3, compiling with the profile", dict.fromkeys(trained, inlining))
        for job in started:
            job.result()
        report("Linking with optimization across modules, which takes several minutes")
        self.toolchain.link([*objects, *others], [*common, f"-flto={self.jobs}"], self._path(library))

    def _counting_flags(self) -> list[str]:
        return ["-fprofile-generate", f"-fprofile-dir={self.work / 'counts'}"]

    def _train(self) -> None:
        # pip's build isolation provides the server's dependencies through PYTHONPATH.
        paths = [str(self.target), str(ROOT), *filter(None, [os.environ.get("PYTHONPATH")])]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
        for workload in counted("Running the training workloads", TRAINING):
            subprocess.run([sys.executable, "-B", "-m", *workload], cwd=ROOT, env=environment, check=True)

    def _compile(self, title: str, flags: dict[Path, list[str]]) -> list[Path]:
        """Compile each C file with its flags, largest first so that all CPUs finish together."""
        by_size = sorted(flags, key=os.path.getsize, reverse=True)
        jobs = [self.pool.submit(self.toolchain.compile, source, flags[source]) for source in by_size]
        return [job.result() for job in counted(title, jobs)]

    def _path(self, extension: Extension) -> Path:
        return self.target / f"{extension.name.replace('.', '/')}{sysconfig.get_config_var('EXT_SUFFIX')}"


def _prepare_module(source: Path) -> str:
    """Exempt a module's import-time code from optimization, and return the module's name."""
    source.write_text(IMPORT_CODE.sub(UNOPTIMIZED, source.read_text(encoding="utf-8")), encoding="utf-8")
    return source.stem.removeprefix(MODULE_FILE_PREFIX).replace("___", "/")


def _library_flags(library: Extension) -> list[str]:
    # With hidden symbols the library's functions call each other directly.
    return ["-fvisibility=hidden", *(f"-I{directory}" for directory in library.include_dirs)]
