"""Load the Python twin of a Cython kernel beside the compiled module, so that a test can compare both.

The kernels are compiled under `pytest -p tests.native`, which `make check` runs, and in the compiled server,
which `make test` uses. tests/redoubt/test_twins.py checks that every kernel has a comparison in those runs.
"""

from __future__ import annotations

from functools import cache
from importlib.util import module_from_spec, spec_from_file_location
from types import ModuleType

import pytest

from redoubt.data.native.buckets.entries import IS_PACKED
from testbed import native_loader
from tests.native import SERVER

needs_kernels = pytest.mark.skipif(
    not IS_PACKED and not native_loader.active(),
    reason="the kernels are not compiled in this run: use `pytest -p tests.native`, as `make check` does",
)
needs_system_allocator = pytest.mark.skipif(
    native_loader.is_sanitized(), reason="the test measures glibc's allocator, which ASan replaces"
)


def is_compiled(module: ModuleType) -> bool:
    """Return whether a module was loaded from a shared library."""
    return not str(module.__file__).endswith(".py")


def load_source(module: ModuleType) -> ModuleType:
    """Return a private copy of a server module, loaded from its Python source."""
    source = SERVER.joinpath(*module.__name__.split(".")).with_suffix(".py")
    spec = spec_from_file_location(f"plain_{source.stem}", source)
    assert spec is not None and spec.loader is not None
    copy = module_from_spec(spec)
    spec.loader.exec_module(copy)
    return copy


@cache
def twin_of(kernel: ModuleType) -> ModuleType:
    """Return the Python twin of a kernel. Fail if this run should have compiled the kernel and has not."""
    assert is_compiled(kernel) or not (IS_PACKED or native_loader.active()), f"{kernel} is not compiled"
    return load_source(kernel)
