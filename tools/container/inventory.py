"""Write the CycloneDX SBOM and the third-party notices of an image, and check the image's license label.

SBOM generators see the Python packages, but not the native libraries inside them. This program adds the
shared libraries of each wheel, the wheel's own SBOM (PEP 770), and the entries of third_party.toml. The
output has no time and no serial number, so two builds write the same files. `assemble` calls this program.
"""

from __future__ import annotations

import argparse
import json
import platform
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib.metadata import Distribution, distribution, distributions
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from packaging.licenses import InvalidLicenseExpression, canonicalize_license_expression
from packaging.utils import canonicalize_name

KNOWN: Final = tomllib.loads(Path(__file__).with_name("third_party.toml").read_text(encoding="utf-8"))
ADVICE: Final = "Add it to tools/container/third_party.toml."
# These compilers copy their runtime code into the compiled server.
COMPILERS: Final = {"mypy": "mypyc-runtime", "cython": "cython-runtime"}
LICENSE_FILE: Final = re.compile(r"\.dist-info/.*(licen[cs]e|copying|notice)", re.IGNORECASE)
INTRODUCTION: Final = """\
Third-party notices

This file lists the software that the image adds to its base, with the license files of each package.
Each component is copyright of its authors. For components without a license file, see the standard texts
at the end of this file and in /usr/share/common-licenses.

Debug information and unused files were removed, and Lua is patched. The libraries under the LGPL are
unmodified shared libraries, which you can replace.

The notices of the base image are in /usr/share/doc/*/copyright and in Python's LICENSE.txt."""


@dataclass(frozen=True, slots=True)
class Component:
    name: str
    version: str = ""
    license: str = ""
    author: str = ""
    purl: str = ""
    source: str = ""
    license_texts: tuple[str, ...] = ()
    bundled: tuple[Component, ...] = ()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("image", help="the name of the image")
    parser.add_argument("label", help="SPDX license identifiers, joined by AND")
    parser.add_argument("packages", help="the site-packages directory")
    parser.add_argument("base", help="a directory with dpkg's status file of the base image")
    parser.add_argument("output", type=Path)
    options = parser.parse_args()
    packages = sorted(map(python_package, distributions(path=[options.packages])), key=lambda one: one.name)
    check_label(options.label, packages)
    [version] = (package.version for package in packages if package.name == "redoubt")
    image = cyclonedx(Component(options.image, version, options.label)) | {"type": "container"}
    sbom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": image},
        "components": [*map(cyclonedx, packages), *base_components(options.base)],
    }
    options.output.mkdir(exist_ok=True)
    (options.output / "sbom.cdx.json").write_text(json.dumps(sbom, indent=1), encoding="utf-8")
    (options.output / "THIRD-PARTY-NOTICES.txt").write_text(notices(packages), encoding="utf-8")


def python_package(package: Distribution) -> Component:
    name, metadata = canonicalize_name(package.name), package.metadata.json
    files = sorted(file for file in package.files or () if LICENSE_FILE.search(str(file)))
    bundled = [*shared_libraries(package), *declared_components(package)]
    bundled += [Component(**entry) for entry in KNOWN["static"].get(name, [])]
    if name == "redoubt":
        for compiler, runtime in COMPILERS.items():
            bundled.append(replace(python_package(distribution(compiler)), name=runtime, purl=""))
    return Component(
        name,
        package.version,
        spdx(name, str(metadata.get("license_expression") or metadata.get("license", ""))),
        author=str(metadata.get("author", "")),
        purl=f"pkg:pypi/{name}@{package.version}" if name != "redoubt" else "",
        source=f"https://pypi.org/project/{name}/{package.version}/" if name != "redoubt" else "",
        license_texts=tuple(file.read_binary().decode(errors="replace").strip() for file in files),
        bundled=tuple(dict.fromkeys(bundled)),
    )


def shared_libraries(package: Distribution) -> Iterator[Component]:
    """Yield the libraries that auditwheel copied into the wheel."""
    for file in sorted(package.files or ()):
        if not file.parent.name.endswith(".libs"):
            continue
        prefix = next(filter(file.name.startswith, KNOWN["shared"]), None)
        if prefix is None:
            sys.exit(f"The license of {file} is unknown. {ADVICE}")
        # auditwheel records the origin of a library only if that is a system package.
        origins = (one for one in own_sbom(package) if one["name"].startswith((prefix, prefix[len("lib") :])))
        origin: dict[str, str] = next(origins, {})
        version, purl = origin.get("version", ""), origin.get("purl", "")
        yield Component(file.name, version, purl=purl, **KNOWN["shared"][prefix])


def declared_components(package: Distribution) -> Iterator[Component]:
    """Yield the statically linked components of the wheel's own SBOM, which are mostly Rust crates."""
    for entry in own_sbom(package):
        name, purl = entry["name"], entry.get("purl", "")
        if entry.get("scope") != "excluded" and not purl.startswith(("pkg:pypi/", "pkg:rpm/", "pkg:deb/")):
            declared = (entry.get("licenses") or [{}])[0].get("expression", "")
            yield Component(name, entry["version"], spdx(name, declared), entry.get("author", ""), purl)


def own_sbom(package: Distribution) -> Iterator[Any]:
    for file in sorted(package.files or ()):
        if file.match("*.dist-info/sboms/*.json"):
            yield from json.loads(file.read_text()).get("components", [])


def spdx(name: str, declared: str) -> str:
    """Return a component's license as an SPDX expression."""
    for candidate in (declared, KNOWN["licenses"].get(name, "")):
        with suppress(InvalidLicenseExpression):
            return canonicalize_license_expression(candidate)
    sys.exit(f"The license of {name} is unknown. {ADVICE}")


def check_label(label: str, packages: list[Component]) -> None:
    licenses = set(canonicalize_license_expression(label).split(" AND "))
    components = [one for package in packages for one in (package, *package.bundled)]
    if missing := [f"{one.name} ({one.license})" for one in components if not covers(licenses, one.license)]:
        sys.exit(f"The license label does not cover {', '.join(missing)}. Extend it in the Dockerfile.")


def covers(licenses: set[str], expression: str) -> bool:
    """Return whether these licenses satisfy a canonical SPDX expression, in which AND binds before OR."""
    while innermost := re.search(r"\(([^()]*)\)", expression):
        expression = expression.replace(innermost[0], "met" if covers(licenses, innermost[1]) else "unmet")
    return any(set(choice.split(" AND ")) <= {*licenses, "met"} for choice in expression.split(" OR "))


def base_components(dpkg_directory: str) -> Iterator[dict[str, Any]]:
    """Yield the operating system, Python and the system packages."""
    release = platform.freedesktop_os_release()
    system, number, python = release["ID"], release.get("VERSION_ID", "unstable"), platform.python_version()
    yield cyclonedx(Component(system, number)) | {"type": "operating-system"}
    yield cyclonedx(Component("python", python, "Python-2.0.1", purl=f"pkg:generic/python@{python}"))
    columns = "${db:Status-Status} ${Package} ${Version} ${Architecture} ${source:Package}\n"
    query = ["dpkg-query", "--admindir", dpkg_directory, "--show", "--showformat", columns]
    for line in subprocess.check_output(query, text=True).splitlines():
        status, name, version, architecture, upstream = line.split(" ")
        if status == "installed":
            qualifiers = f"arch={architecture}&distro={system}-{number}&upstream={quote(upstream)}"
            purl = f"pkg:deb/{system}/{quote(name)}@{quote(version)}?{qualifiers}"
            yield cyclonedx(Component(name, version, purl=purl))


def cyclonedx(component: Component) -> dict[str, Any]:
    fields = {
        "type": "library",
        "name": component.name,
        "version": component.version,
        "author": component.author,
        "purl": component.purl,
        "licenses": [{"expression": component.license}] if component.license else [],
        "externalReferences": [{"type": "website", "url": component.source}] if component.source else [],
        "components": [cyclonedx(one) for one in component.bundled],
    }
    return {key: value for key, value in fields.items() if value}


def notices(packages: list[Component]) -> str:
    sections = [INTRODUCTION]
    for package in packages:
        listing = "\n  includes ".join(map(summary, (package, *package.bundled)))
        texts = [text for one in (package, *package.bundled) for text in one.license_texts]
        sections.append("\n\n".join([listing, *dict.fromkeys(texts)]))
    sections.append(Path(__file__).with_name("standard-licenses.txt").read_text(encoding="utf-8"))
    return f"\n\n{'=' * 100}\n".join(sections)


def summary(component: Component) -> str:
    title = f"{component.name} {component.version}".strip()
    author = f", by {component.author}" if component.author else ""
    source = f", source: {component.source}" if component.source else ""
    return f"{title} ({component.license}){author}{source}"


if __name__ == "__main__":
    main()
