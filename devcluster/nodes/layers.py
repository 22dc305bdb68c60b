"""Pack image layers from files of this machine, without a registry or a container build.

The base layer has this Python, the dependencies of the release images, a shell and their shared libraries. It
is cached. The application layer has Redoubt, and takes a second or two.
"""

from __future__ import annotations

import compileall
import hashlib
import io
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path
from typing import Final

import certifi

from devcluster.prebuilt import REPOSITORY, locked
from devcluster.state import cache_directory

STANDARD_LIBRARY: Final = f"/usr/local/lib/python{sysconfig.get_python_version()}"
PACKAGES: Final = f"{STANDARD_LIBRARY}/site-packages"
LIBRARIES: Final = "/usr/local/lib"
PYTHON: Final = "/usr/local/bin/python3"
TOOLS: Final = ("sh", "sleep", "cat", "ls", "rm", "mv", "env", "true", "sed")
# The second line has the generated Kubernetes client, which tools/container/assemble also removes.
UNUSED: Final = re.compile(
    r"/(tests?|idlelib|ensurepip|config-3[^/]*)$|\.opt-\d\.pyc$"
    r"|/client/(api|models)/(?!__init__|v1_object_meta\.|v1_owner_reference\.|v1_managed_fields_entry\.)"
)


def base_layer() -> Path:
    """Return the base layer. Pack it unless the cache has it for these package versions."""
    names = re.findall(r"^([\w.-]+)==", (REPOSITORY / "tools/locks/operator.lock").read_text(), re.MULTILINE)
    installed = [one for name in names for one in metadata.distributions(name=name)]
    recipe = repr((sys.version, [(one.name, one.version) for one in installed], Path(__file__).read_text()))
    layer = cache_directory() / "layers" / f"{hashlib.sha256(recipe.encode()).hexdigest()[:12]}.tar"
    with locked(layer):
        if not layer.exists():
            with tarfile.open(layer.with_suffix(".part"), "w", dereference=True) as archive:
                _add_base(archive, installed)
            layer.with_suffix(".part").rename(layer)
    return layer


def write_application_layer(layer: Path, compiled: Path | None) -> None:
    """Pack this checkout. `compiled` is a virtualenv whose compiled server replaces the checkout's."""
    sources = {"redoubt_operator": REPOSITORY / "operator/redoubt_operator"}
    if compiled is None:
        sources["redoubt"] = REPOSITORY / "server/redoubt"
    for source in sources.values():
        compileall.compile_dir(source, quiet=1)  # A container cannot write bytecode.
    write_installation_layer(layer, compiled or Path(sys.prefix), sources)


def write_installation_layer(layer: Path, environment: Path, sources: dict[str, Path]) -> None:
    """Pack the Redoubt of a virtualenv. `sources` has packages that replace the installed ones."""
    places = [str(one) for one in environment.glob("lib/python3*/site-packages")]
    project = next(iter(metadata.distributions(name="redoubt", path=places)), None)
    if project is None:
        raise RuntimeError(f"Redoubt is not installed in {environment}. Run `make compiled`.")
    with tarfile.open(layer, "w", dereference=True) as archive:
        for name, path in (_top_level([project]) | sources).items():
            archive.add(path, f"{PACKAGES}/{name}")
        for program in project.entry_points.select(group="console_scripts"):
            script = (
                f"#!{PYTHON}\nimport sys, {program.module}\nsys.exit({program.module}.{program.attr}())\n"
            )
            add_file(archive, f"usr/local/bin/{program.name}", script.encode())


def add_file(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    """Add a file that every user can read and execute."""
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(content), 0o755
    archive.addfile(entry, io.BytesIO(content))


def _add_base(archive: tarfile.TarFile, installed: list[metadata.Distribution]) -> None:
    programs = {f"/bin/{name}": Path(shutil.which(name) or name) for name in TOOLS}
    programs[PYTHON] = Path(sys.executable).resolve()
    standard = [one for one in Path(sysconfig.get_path("stdlib")).iterdir() if one.name != "site-packages"]
    trees = {f"{STANDARD_LIBRARY}/{one.name}": one for one in standard if one.exists()}
    trees |= {f"{PACKAGES}/{name}": path for name, path in _top_level(installed).items()}
    trees["/etc/ssl/certs/ca-certificates.crt"] = Path(certifi.where())  # No S3 client starts without CAs.
    modules = [one for tree in trees.values() for one in (tree, *tree.rglob("*.so")) if one.suffix == ".so"]
    for name, path in (programs | trees | _shared_libraries([*programs.values(), *modules])).items():
        archive.add(path, name, filter=lambda entry: None if UNUSED.search(entry.name) else entry)


def _top_level(distributions: Iterable[metadata.Distribution]) -> dict[str, Path]:
    """Return the entries of site-packages that belong to these distributions."""
    return {
        name: Path(str(one.locate_file(name)))
        for one in distributions
        for name in sorted({file.parts[0] for file in one.files or ()})
        if not name.startswith(("..", "__pycache__", "__editable__"))
    }


def _shared_libraries(binaries: list[Path]) -> dict[str, Path]:
    """Return the dynamic loader and the libraries that wheels do not bundle, by their path in the image."""
    listing = subprocess.run(["ldd", *binaries], capture_output=True, text=True).stdout
    found = re.findall(r"^\t(?:(\S+) => )?(/\S+) \(", listing, re.MULTILINE)
    return {
        str(Path(LIBRARIES, name or path)): Path(path) for name, path in found if "site-packages" not in path
    }
