"""Style as a test: sizes, names, docstrings and words that the project keeps out of itself.

The limits are those of CONTRIBUTING.md. `tests/tidy_ratchet.txt` lists the few exceptions with their present
size; an entry may shrink or disappear, never grow, and nothing may be added silently. TigerBeetle's `tidy` is
the idea's origin.
"""

from __future__ import annotations

import ast
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from configparser import ConfigParser
from functools import cache
from itertools import chain
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RATCHET = ROOT / "tests" / "tidy_ratchet.txt"
MODULE_LINES_MAX = 600
FUNCTION_LINES_MAX = 70
LINE_COLUMNS_MAX = 110
DOCSTRING_LINES_MIN = 3
FORBIDDEN_NAMES = re.compile(r"(^|_)(mgr|utils?|helpers?|misc|common)(_|$)")
UNFINISHED = re.compile(r"\b(TODO|FIXME|XXX|NotImplementedError)\b")
MACHINE_PATH = re.compile(r"(?<![\w./])/(work|farm|root)/")
PRODUCT = ("server", "operator", "devcluster", "campaigns")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
DEFINITIONS = (*FUNCTIONS, ast.ClassDef)
DOCUMENTED = (*DEFINITIONS, ast.Module)
OWN_HIDDEN = {".ci", ".dockerignore", ".github", ".gitignore", ".importlinter", ".python-version"}


def tracked(*suffixes: str) -> list[Path]:
    """List the files that git tracks or would track, relative to the root."""
    listing = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    return sorted(Path(name) for name in listing if name.endswith(suffixes) and (ROOT / name).is_file())


PYTHON = tracked(".py")


class Function:
    """What the rules ask about a function, and about what is defined in it."""

    def __init__(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        self.name = node.name
        self.size = (node.end_lineno or node.lineno) - node.lineno + 1
        self.names: set[str] = set()  # of what it calls, or hands to others to be called
        self.may_fail = False
        self.caught: dict[str, set[str]] = {}  # the types of exceptions, by the name that they get
        for inner in ast.walk(node):
            if isinstance(inner, ast.Name):
                self.names.add(inner.id)
            elif isinstance(inner, ast.Attribute):
                self.names.add(inner.attr)
            elif isinstance(inner, (ast.Assert, ast.Raise)):
                self.may_fail = True
            elif isinstance(inner, ast.ExceptHandler) and inner.name and inner.type:
                self.caught.setdefault(inner.name, set()).add(ast.unparse(inner.type))


class Module:
    """What the rules ask about a module; its tree is not kept, as all of them fill 300 MB."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.text = (ROOT / path).read_text()
        self.lines = self.text.splitlines()
        tree = ast.parse(self.text, filename=str(path))
        nodes = list(ast.walk(tree))
        self.docstring = ast.get_docstring(tree) or ""
        docstrings = list(docstrings_of(nodes))
        self.docstrings = [str(node.value) for node in docstrings]
        self.words = words_of(nodes, {id(node) for node in docstrings})
        self.functions = [Function(node) for node in nodes if isinstance(node, FUNCTIONS)]
        self.constants = [
            node.target.id
            for node in tree.body
            if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name)
        ]
        self.undescribed = [
            f"{path}:{node.lineno} {node.name}"
            for node in tree.body
            if isinstance(node, DEFINITIONS)
            and not node.name.startswith("_")
            and not ast.get_docstring(node)
            and not is_declared_command(node)
        ]


def docstrings_of(nodes: list[ast.AST]) -> Iterator[ast.Constant]:
    """Yield the docstrings of a module and of everything in it."""
    for node in nodes:
        if isinstance(node, DOCUMENTED):
            first = node.body[0] if node.body else None
            if isinstance(first, ast.Expr) and isinstance(first.value, ast.Constant):
                yield first.value


def words_of(nodes: list[ast.AST], docstrings: set[int]) -> set[str]:
    """Collect every name, and every word of a string, that stands in the code."""
    found: set[str] = set()
    for node in nodes:
        if isinstance(node, ast.Name):
            found.add(node.id)
        elif isinstance(node, ast.Attribute):
            found.add(node.attr)
        elif isinstance(node, (ast.arg, ast.keyword)) and node.arg:
            found.add(node.arg)
        elif isinstance(node, DEFINITIONS):
            found.add(node.name)
        elif isinstance(node, ast.Constant) and id(node) not in docstrings:
            text = node.value.decode("latin-1") if isinstance(node.value, bytes) else node.value
            found.update(re.findall(r"\w+", text) if isinstance(text, str) else ())
    return found


def is_declared_command(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> bool:
    """Say whether the declaration above a command handler is its documentation."""
    names = (
        each.func.id
        for each in node.decorator_list
        if isinstance(each, ast.Call) and isinstance(each.func, ast.Name)
    )
    return not {"command", "json_command", "vector_command"}.isdisjoint(names)


@cache
def modules(*folders: str) -> list[Module]:
    """Read all modules, or those below these folders."""
    if folders:
        return [module for module in modules() if module.path.parts[0] in folders]
    return [Module(path) for path in PYTHON]


def ratchet() -> dict[str, int]:
    """Read the exceptions: `path[:function] size` a line."""
    rows = (line.split() for line in RATCHET.read_text().splitlines() if line and not line.startswith("#"))
    return {name: int(size) for name, size in rows}


def test_no_module_is_longer_than_the_limit() -> None:
    allowed = ratchet()
    sources = tracked(".py", ".pyi", ".pyx", ".pxd", ".pxi", ".lua")
    sizes = {str(path): len((ROOT / path).read_text().splitlines()) for path in sources}
    too_long = {name: size for name, size in sizes.items() if size > allowed.get(name, MODULE_LINES_MAX)}
    assert too_long == {}


def test_no_function_is_longer_than_the_limit() -> None:
    allowed = ratchet()
    too_long = {}
    for module in modules():
        for function in module.functions:
            name = f"{module.path}:{function.name}"
            if function.size >= allowed.get(name, FUNCTION_LINES_MAX):
                too_long[name] = function.size
    assert too_long == {}


def test_no_line_is_wider_than_the_limit() -> None:
    wide = [
        f"{module.path}:{number}"
        for module in modules()
        for number, line in enumerate(module.lines, 1)
        if len(line) > LINE_COLUMNS_MAX
    ]
    assert wide == []


def test_the_ratchet_has_no_stale_entries() -> None:
    stale = []
    for name, size in ratchet().items():
        path, _, function = name.partition(":")
        if not (ROOT / path).is_file():
            stale.append(name)
        elif not function and len((ROOT / path).read_text().splitlines()) < size:
            stale.append(f"{name} has shrunk below {size}: lower it")
    assert stale == []


def test_every_module_has_a_docstring() -> None:
    short = [
        f"{module.path}: {module.docstring!r}"
        for module in modules(*PRODUCT)
        if module.text.strip() or module.path.name != "__init__.py"
        if len(module.docstring.splitlines())
        < (1 if module.path.name in {"__init__.py", "__main__.py"} else DOCSTRING_LINES_MIN)
    ]
    assert short == []


def test_a_name_holds_exceptions_of_one_type_in_a_function() -> None:
    """The compiler gives a name the type of its first `except`; another one would be a TypeError there."""
    found = [
        f"{module.path}:{function.name}: {name}"
        for module in modules("server")
        for function in module.functions
        for name, types in function.caught.items()
        if len(types) > 1
    ]
    assert found == []


def test_every_public_function_and_class_has_a_docstring() -> None:
    assert [each for module in modules(*PRODUCT) for each in module.undescribed] == []


def test_module_names_are_nouns_of_the_field() -> None:
    assert [str(path) for path in PYTHON if FORBIDDEN_NAMES.search(path.stem)] == []


def test_the_source_has_no_markers_of_unfinished_work() -> None:
    found = [
        f"{module.path}:{number}: {line.strip()}"
        for module in modules()
        if module.path.name != "test_tidy.py"
        for number, line in enumerate(module.lines, 1)
        if UNFINISHED.search(line)
    ]
    assert found == []


def test_no_path_of_one_machine_is_written_down() -> None:
    texts = tracked(".py", ".md", ".toml", ".yaml", ".yml", ".sh", "Makefile", "Dockerfile", "run", "test")
    found = [
        f"{path}:{number}"
        for path in texts
        if path.name != "test_tidy.py"
        for number, line in enumerate((ROOT / path).read_text(errors="replace").splitlines(), 1)
        if MACHINE_PATH.search(line)
    ]
    assert found == []


def test_no_program_has_left_its_own_files_in_the_repository() -> None:
    """kubectl keeps its cache in the working directory if it has no home, and `git add` takes it along."""
    listing = subprocess.run(
        ["git", "ls-files", "--", ".*"], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert {Path(name).parts[0] for name in listing.stdout.splitlines()} <= OWN_HIDDEN


def test_tests_are_no_packages_and_the_operator_folder_shadows_nothing() -> None:
    strays = [
        *ROOT.glob("tests/**/__init__.py"),
        ROOT / "operator" / "__init__.py",
        ROOT / "tests" / "operator",
    ]
    assert [str(path) for path in strays if path.exists()] == []


def test_the_layer_contracts_cover_every_module_and_type_only_imports() -> None:
    settings = ConfigParser()
    settings.read(ROOT / ".importlinter")
    assert settings["importlinter"]["exclude_type_checking_imports"] == "False"
    layered = [section for section in settings.values() if section.get("type") == "layers"]
    assert {section["containers"] for section in layered} >= {"redoubt", "redoubt_operator"}
    assert all(section["exhaustive"] == "True" for section in layered)
    # Folders of one layer may not import from one another, a circle of two would be allowed there.
    for layer in chain.from_iterable(section["layers"].split("\n") for section in layered):
        names = [name.strip() for name in layer.split(":")]
        rooms = [name for name in names if any(path.parent.name == name for path in PYTHON)]
        assert len(rooms) <= 1, layer


@cache
def words_of_code() -> set[str]:
    """Collect the words of all modules, and the names of files."""
    files = {part for path in tracked("") for part in (path.stem, *path.parts)}
    return files.union(*(module.words for module in modules()))


@cache
def exists(name: str) -> bool:
    """Say whether a name of a file, a module or something in one still stands for anything."""
    if name.endswith(".py"):
        return any(f"/{path}".endswith(f"/{name}") for path in PYTHON)
    if name in words_of_code():
        return True
    parts = name.removesuffix("()").split(".")
    if parts[0] in {"redoubt", "redoubt_operator"} and len(parts) > 1:
        room = ROOT / ("server" if parts[0] == "redoubt" else "operator") / parts[0] / parts[1]
        if not room.is_dir() and not room.with_suffix(".py").is_file():
            return False
    return parts[-1] in words_of_code()


def test_names_in_backticks_exist() -> None:
    """What looks like a file or a module, and in docstrings like a name of the code, is found there."""
    looks_like_code = re.compile(r".*[_.]|[A-Z].*[a-z][A-Z]")  # and not like a function of Redis in C
    texts = [
        (module.path, text, r"_?[A-Za-z][\w./]*(?:\(\))?")
        for module in modules()
        for text in module.docstrings
    ]
    texts += [
        (path, (ROOT / path).read_text(), r"[\w./]+\.py|redoubt(?:_operator)?\.[\w.]+")
        for path in tracked(".md")
    ]
    lost = {
        f"{path}: {name}"
        for path, text, kind in texts
        for name in re.findall(rf"`({kind})`", text)
        if "..." not in name and looks_like_code.match(name) and not exists(name)
    }
    assert sorted(lost) == []


def test_every_constant_is_used() -> None:
    counts = Counter(word for module in modules() for word in re.findall(r"\w+", module.text))
    assert [name for module in modules() for name in module.constants if counts[name] == 1] == []


def test_every_test_checks_something() -> None:
    """A test asserts, expects an error, or calls something of the tests that does."""
    functions = [
        (module.path, function)
        for module in modules("tests", "testbed", "campaigns", "devcluster", "bench")
        for function in module.functions
    ]
    checking = {"raises", "fail", "warns"}
    checking |= {function.name for _, function in functions if function.may_fail}
    while more := {function.name for _, function in functions if function.names & checking} - checking:
        checking |= more
    empty = [f"{path}:{function.name}" for path, function in functions if function.name not in checking]
    assert [name for name in empty if ":test_" in name] == []
