"""The top-level packages import in one direction, and only tests import tests."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
# A directory may import only from the directories before it. .importlinter covers the product's own layers.
LAYERS = ("server", "operator", "devcluster", "testbed", "bench", "campaigns", "tests")


def imports_in(directory: str) -> list[tuple[str, str]]:
    """Return (file, dotted name) for every import, including type-only and function-local imports."""
    found = []
    for path in sorted((ROOT / directory).rglob("*.py")):
        file = str(path.relative_to(ROOT))
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                found += [(file, alias.name) for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                found += [(file, f"{node.module}.{alias.name}") for alias in node.names]
    return found


@pytest.mark.parametrize("directory", LAYERS[:-1])
def test_no_directory_imports_a_higher_layer(directory: str) -> None:
    # The product imports none of the tooling. "operator" is also a module of the standard library.
    higher = LAYERS[max(LAYERS.index(directory) + 1, LAYERS.index("devcluster")) :]
    imports = imports_in(directory)
    assert imports
    assert [(file, name) for file, name in imports if name.partition(".")[0] in higher] == []


def test_benchmark_support_imports_no_command() -> None:
    own = [(file, name) for file, name in imports_in("bench/support") if name.startswith("bench.")]
    assert [(file, name) for file, name in own if not name.startswith("bench.support.")] == []


def test_every_top_level_module_of_bench_is_a_command() -> None:
    paths = (ROOT / "bench").glob("*.py")
    assert [path.name for path in paths if '__name__ == "__main__"' not in path.read_text()] == [
        "__init__.py"
    ]
