"""Run one fuzz target under atheris. `python -m tests.fuzz` starts this module with the sanitizers.

    python -m tests.fuzz.engine TARGET DIRECTORY CPU_SECONDS

An exception does not end the run. The engine stores one input for each place that raises. libFuzzer ends the
process at a sanitizer's report, a hang or a huge allocation, and stores that input beside the others.
"""

from __future__ import annotations

import ctypes
import gc
import hashlib
import logging
import os
import pkgutil
import sys
import time
import traceback
from importlib import import_module
from pathlib import Path
from types import FunctionType
from typing import Final

from testbed import native_loader

# The Cython modules share this many coverage counters. It must be a power of two.
NATIVE_COUNTERS: Final = 1 << 16
OPTIONS: Final = (
    "-timeout=120",  # Wall-clock seconds for one input. This only catches a hang, also on a busy machine.
    "-rss_limit_mb=2048",
    "-malloc_limit_mb=256",
    "-detect_leaks=0",
    "-report_slow_units=1000",
)
PROGRESS_INTERVAL_S: Final = 10


class Engine:
    """Counts the executions of a target, and records its exceptions."""

    def __init__(self, name: str, directory: Path, cpu_s: float) -> None:
        # The server's modules must be imported after the Cython modules are activated.
        self.target_class = import_module("tests.fuzz.catalog").TARGETS[name]
        self.raising_logged_exceptions = import_module("tests.fuzz.target").raising_logged_exceptions
        self.target = self.target_class()
        self.directory = directory
        self.cpu_s = cpu_s
        self.began_s = self.reported_s = 0.0
        self.executions = 0

    def execute(self, data: bytes) -> None:
        """Run one input. End the process when its CPU time is used up."""
        self.began_s = self.began_s or time.process_time()
        try:
            with self.raising_logged_exceptions():
                self.target.run(data)
        except Exception as error:
            self.record(data, error)
            self.target = self.target_class()
        self.executions += 1
        used_s = time.process_time() - self.began_s
        if used_s >= min(self.reported_s + PROGRESS_INTERVAL_S, self.cpu_s):
            self.reported_s = used_s
            (self.directory / "progress").write_text(
                f"{used_s / 60:.1f} CPU minutes, {self.executions:,} executions"
            )
            if used_s >= self.cpu_s:
                os._exit(0)  # libFuzzer can limit only the wall-clock time.

    def record(self, data: bytes, error: Exception) -> None:
        places = [(frame.filename, frame.lineno) for frame in traceback.extract_tb(error.__traceback__)[-3:]]
        path = (
            self.directory / "findings" / f"exception-{hashlib.sha1(repr(places).encode()).hexdigest()[:12]}"
        )
        if not path.exists() or len(data) < path.stat().st_size:
            path.write_bytes(data)
            path.with_suffix(".txt").write_text("".join(traceback.format_exception(error)), errors="replace")


def main(name: str, directory: Path, cpu_s: float) -> None:
    """Fuzz a target, starting from its seeds and from the corpus of earlier runs."""
    atheris = import_module("atheris")
    native_loader.activate(native_loader.active())
    logging.getLogger("redoubt").propagate = False
    engine = Engine(name, directory, cpu_s)
    for seed in engine.target.seeds():
        (directory / "corpus" / hashlib.sha1(seed).hexdigest()).write_bytes(seed)
    instrument([f"redoubt.{guide}" for guide in engine.target.guides])
    counters = count_native_blocks()
    gc.freeze()
    options = [
        *OPTIONS,
        f"-max_len={engine.target.input_bytes_max}",
        f"-artifact_prefix={directory}/findings/",
    ]
    atheris.Setup([name, *options, str(directory / "corpus")], engine.execute)
    atheris.Fuzz()
    del counters


def instrument(names: list[str]) -> None:
    """Make these modules and packages report their branches. Instrumenting the whole server is too slow."""
    patch_code = import_module("atheris").patch_code
    for name in names:  # The server imports some modules only at first use.
        for inner in pkgutil.walk_packages(getattr(import_module(name), "__path__", []), f"{name}."):
            import_module(inner.name)
    prefixes = tuple(f"{name}." for name in names)
    for function in gc.get_objects():
        if isinstance(function, FunctionType) and f"{function.__module__}.".startswith(prefixes):
            function.__code__ = patch_code(function.__code__, trace_dataflow=True)


def count_native_blocks() -> object:
    """Give libFuzzer the counters that edges.c increments. Keep the result alive while the fuzzer runs."""
    counters = (ctypes.c_uint8 * NATIVE_COUNTERS)()
    addresses = (ctypes.c_uint64 * (2 * NATIVE_COUNTERS))()  # libFuzzer needs an address and flags for each.
    for path in native_loader.active().values():
        library = ctypes.CDLL(str(path))
        ctypes.c_uint64.in_dll(library, "redoubt_counter_mask").value = NATIVE_COUNTERS - 1
        ctypes.c_void_p.in_dll(library, "redoubt_counters").value = ctypes.addressof(counters)
    fuzzer = ctypes.CDLL(None)
    for name, array in (("8bit_counters", counters), ("pcs", addresses)):
        fuzzer[f"__sanitizer_cov_{name}_init"](ctypes.byref(array), ctypes.byref(array, ctypes.sizeof(array)))
    return counters, addresses


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]))
