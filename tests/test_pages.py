"""The Markdown pages have no broken links, and the commands, files and tests that they name exist."""

from __future__ import annotations

import fnmatch
import importlib.util
import re
import shlex
from pathlib import Path

import pytest

from campaigns.__main__ import CAMPAIGNS
from redoubt_operator.kubectl.arguments import read_arguments
from tests.test_tidy import ROOT, tracked

PAGES = tracked(".md")
# Parts of paths, as people write them: `runtime/net/stream.py`, `tests/sim`, `rdb_*.py`.
NAMED = re.compile(r"`([\w./*-]+\.py|[\w./-]+/[\w./-]*)`")
LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)")
CODE = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)

# A test as a page names it, without the file; and as it is defined.
TEST = re.compile(r"`(test_\w+)`")
DEFINED = re.compile(r"^def (test_\w+)", re.MULTILINE)

# A command as a page prints it: in a shell block, or between backticks.
PRINTED = re.compile(r"^ *```sh\n(.*?)^ *```$|`([^`\n]+)`", re.MULTILINE | re.DOTALL)
MADE = re.compile(r"\bmake((?: [a-z]+(?:-[a-z0-9]+)*)+)")
MODULE = re.compile(r"python -m ((?:bench|devcluster|redoubt|redoubt_operator|tests)\b[\w.]*)([^#;]*)")
CAMPAIGN = re.compile(r"python -m campaigns (\w[\w-]*)([^#;]*)")


def links(page: Path) -> list[tuple[Path, str]]:
    """Return where the relative links of a page lead: the file and the anchor."""
    found = LINK.findall(CODE.sub("", (ROOT / page).read_text()))
    return [
        ((ROOT / page.parent / path if path else ROOT / page).resolve(), anchor) for path, anchor in found
    ]


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub makes of a page's headings."""
    headings = HEADING.findall(page.read_text())
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def is_signpost(page: Path) -> bool:
    """Return whether a page only forwards the readers of a released link."""
    return "\n# This page has moved\n" in page.read_text()


@pytest.mark.parametrize("page", PAGES, ids=str)
def test_every_link_leads_somewhere(page: Path) -> None:
    dead = [
        f"{target}#{anchor}"
        for target, anchor in links(page)
        if not target.exists() or (anchor and anchor not in anchors(target))
    ]
    assert dead == []


def test_the_index_and_the_navigation_link_every_page_of_the_manual() -> None:
    linked = {target for target, _ in links(Path("docs/index.md"))}
    manual = {(ROOT / page).resolve() for page in PAGES if page.match("docs/*/[!0-9]*.md")}
    manual = {page for page in manual if not is_signpost(page)}
    assert len(manual) > 40
    assert sorted(manual - linked) == []
    listed = re.findall(r"[\w/-]+\.md", (ROOT / "tools/site/mkdocs.yml").read_text())
    assert sorted(manual - {ROOT / "docs" / page for page in listed}) == []


def test_every_path_in_the_architecture_page_exists() -> None:
    paths = [Path("/", path) for path in tracked("")]
    places = {str(place) for path in paths for place in (path, *path.parents)}
    named = sorted(set(NAMED.findall((ROOT / "ARCHITECTURE.md").read_text())))
    assert "runtime/net/stream.py" in named
    absent = [name for name in named if not fnmatch.filter(places, f"*/{name.rstrip('/')}")]
    assert absent == []


def test_architecture_names_each_module_with_its_package() -> None:
    """The previous test would still find a moved module by its file name."""
    roots = [ROOT / "server/redoubt", ROOT / "operator/redoubt_operator"]
    named = [name for name in NAMED.findall((ROOT / "ARCHITECTURE.md").read_text()) if name.endswith(".py")]
    assert len(named) > 15
    assert [name for name in named if not any(list(root.glob(name)) for root in roots)] == []


def printed(pattern: re.Pattern[str]) -> set[tuple[str, ...]]:
    """Return what a pattern finds in the commands of all pages."""
    blocks = [one or other for page in PAGES for one, other in PRINTED.findall((ROOT / page).read_text())]
    commands = [line.partition("#")[0] for block in blocks for line in block.splitlines()]
    return {found.groups() for command in commands for found in pattern.finditer(command)}


def test_every_printed_word_after_make_is_a_target() -> None:
    targets = set(re.findall(r"^([a-z0-9-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    named = {word for (words,) in printed(MADE) for word in words.split()}
    assert "install" in named
    assert sorted(named - targets) == []


def is_namespace(module: str) -> bool:
    place = importlib.util.find_spec(module)
    return place is not None and place.origin is None


def source(module: str) -> str:
    """Return the text of a module; fails if there is none."""
    place = importlib.util.find_spec(f"{module}.__main__" if is_namespace(module) else module)
    assert place is not None and place.origin is not None, module
    # The source of a compiled module lies beside it.
    origin = Path(place.origin)
    if origin.name == "__init__.py" and origin.with_name("__main__.py").exists():
        origin = origin.with_name("__main__.py")  # `python -m` runs this file of a package.
    return origin.with_name(origin.name.partition(".")[0] + ".py").read_text()


def test_documented_modules_and_their_options_exist() -> None:
    """An option stands in the module itself, or in one of its folder that it imports."""
    found = printed(MODULE) | {(f"campaigns.{CAMPAIGNS[name][0]}", rest) for name, rest in printed(CAMPAIGN)}
    assert len(found) > 20
    for module, rest in sorted(found):
        text = source(module)
        beside = re.findall(rf"^from ({module.partition('.')[0]}\.[\w.]+) import", text, re.MULTILINE)
        texts = [text, *(source(one) for one in beside if not is_namespace(one))]
        options = re.findall(r"--(?!help)[a-z-]+", rest)  # argparse adds --help.
        assert [one for one in options if not any(f'"{one}"' in text for text in texts)] == [], module


def test_the_plugin_accepts_every_printed_command() -> None:
    scripts = [script for page in PAGES for script, _ in PRINTED.findall((ROOT / page).read_text())]
    commands = set(re.findall(r"^ *kubectl redoubt ([^|&<>\n]+)", "".join(scripts), re.MULTILINE))
    assert "memory demo" in commands
    for command in sorted(commands):
        try:
            read_arguments(shlex.split(command, comments=True))
        except SystemExit as end:
            assert not end.code, command


def test_documented_tests_exist() -> None:
    tests = {name for path in tracked(".py") for name in DEFINED.findall((ROOT / path).read_text())}
    named = {(str(page), name) for page in PAGES for name in TEST.findall((ROOT / page).read_text())}
    assert sorted(one for one in named if one[1] not in tests) == []


def test_the_index_lists_every_decision() -> None:
    folder = ROOT / "docs/decisions"
    index = (folder / "index.md").read_text()
    assert [one.name for one in folder.glob("0*.md") if f"({one.name})" not in index] == []
