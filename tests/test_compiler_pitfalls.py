"""Source patterns that work when interpreted, but that mypyc compiles wrongly without a warning."""

import ast
from pathlib import Path

SERVER = Path(__file__).resolve().parent.parent / "server" / "redoubt"
# These objects exist once per process.
HARMLESS = ["Replication.synchronous", "SuggestionsType.module_id"]


def is_open(node):
    return any("allow_interpreted_subclasses" in ast.unparse(decorator) for decorator in node.decorator_list)


def assigned(node):
    """Return the values that a constructor assigns to the attributes of `self`, by name."""
    return {
        target.attr: statement.value
        for method in node.body
        if isinstance(method, ast.FunctionDef) and method.name == "__init__"
        for statement in ast.walk(method)
        if isinstance(statement, ast.Assign | ast.AnnAssign)
        for target in ast.walk(statement)
        if isinstance(target, ast.Attribute) and isinstance(target.ctx, ast.Store)
        if ast.unparse(target.value) == "self"
    }


def test_a_constructor_does_not_replace_an_attribute_of_an_open_base_class():
    """mypyc takes such an assignment for the first one, and leaks the old value."""
    classes = [
        node
        for path in SERVER.rglob("*.py")
        if "class " in (source := path.read_text())
        for node in ast.parse(source).body
        if isinstance(node, ast.ClassDef)
    ]
    by_name = {}
    for node in classes:
        by_name.setdefault(node.name, []).append(node)

    def ancestors(node):
        for base in node.bases:
            for parent in by_name.get(ast.unparse(base).partition("[")[0].rpartition(".")[2], []):
                if parent is not node:
                    yield parent
                    yield from ancestors(parent)

    found = [
        f"{node.name}.{name}"
        for node in classes
        if not is_open(node)
        for base in filter(is_open, ancestors(node))
        for name, value in assigned(base).items()
        if name in assigned(node) and not isinstance(value, ast.Constant)
    ]
    assert sorted(found) == HARMLESS
