"""Build the manual as a static site with Zensical. `make docs` runs this script.

Pages link to repository files outside docs/, such as samples and chart READMEs. Those links work on GitHub.
For the site, the script copies docs/ and adds a page under `repository/` for each such file. A link to a
missing file or heading fails the build.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# The first two alternatives skip code, which can look like a link.
LINK = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`|\]\((?!\w+:)([^)#\s]+)", re.MULTILINE | re.DOTALL)
# Front matter that keeps samples and decision records from crowding out the manual in search results.
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"


def main() -> int:
    """Build the site, and return the generator's exit code."""
    parser = argparse.ArgumentParser(description="Build the manual as a static site.")
    parser.add_argument("site", nargs="?", type=Path, default=ROOT / "build/site", help="output directory")
    site: Path = parser.parse_args().site
    with tempfile.TemporaryDirectory() as project:
        shutil.copy(Path(__file__).with_name("mkdocs.yml"), project)
        stage(Path(project, "docs"))
        shutil.copy(Path(__file__).with_name("tables.css"), Path(project, "docs"))
        code = subprocess.call([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project)
        if code == 0:
            shutil.copytree(Path(project, "site"), site, dirs_exist_ok=True)
    return code


def stage(copy: Path) -> None:
    """Copy docs/, and add a page for each repository file that a page links to, directly or indirectly."""
    shutil.copytree(DOCS, copy)
    sources = sorted(DOCS.rglob("*.md"))
    for source in sources:  # The list grows while this loop runs.
        text, targets = relocated(source)
        sources.extend(sorted(targets - set(sources)))
        is_searched = source.is_relative_to(DOCS) and source.parent.name != "decisions"
        page = copy / site_path(source)
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text(text if is_searched else NOT_SEARCHED + text, encoding="utf-8")


def relocated(source: Path) -> tuple[str, set[Path]]:
    """Return the source's page with links that work in the site, and the link targets outside docs/."""
    base = source if source.is_dir() else source.parent
    targets = set()

    def in_site(link: re.Match[str]) -> str:
        if link[1] is None:  # Only GitHub needs a backslash before a pipe in a table's code.
            return link[0] if "\n" in link[0] else link[0].replace("\\|", "|")
        target = (base / link[1]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            sys.exit(f"{source.relative_to(ROOT)} links to {link[1]}, which does not exist.")
        if not target.is_relative_to(DOCS):
            targets.add(target)
        return f"]({os.path.relpath(site_path(target), site_path(source).parent)}"

    return LINK.sub(in_site, markdown_of(source)), targets


def site_path(source: Path) -> Path:
    """Return the source's path in the copy of docs/. Zensical ignores names that start with a dot."""
    if source.is_relative_to(DOCS):
        return source.relative_to(DOCS)
    parts = [part.lstrip(".") for part in source.relative_to(ROOT).parts]
    return Path("repository", "/".join(parts).removesuffix(".md") + ".md")


def markdown_of(target: Path) -> str:
    """Return a Markdown file as it is, another file as a code block, and a directory as a list of links."""
    title = f"# {target.relative_to(ROOT)}\n\n"
    if target.is_dir():
        names = sorted(entry.name for entry in target.iterdir() if not entry.name.startswith(("_", ".")))
        return title + "".join(f"- [{name}]({name})\n" for name in names)
    text = target.read_text(encoding="utf-8")
    return text if target.suffix == ".md" else f"{title}```{target.suffix[1:] or 'text'}\n{text}```\n"


if __name__ == "__main__":
    sys.exit(main())
