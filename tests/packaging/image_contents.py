"""Check an image from the inside: python image_contents.py LOCK_FILE.

The user is not root, the packages are exactly those of the lock file, the SBOM and the notices name each
package, and the stripped libraries load. tools/check-images calls this program.
"""

from __future__ import annotations

import ctypes
import json
import os
import sys
import sysconfig
from importlib.metadata import distributions
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

DOCUMENTS: Final = Path("/usr/share/doc/redoubt")
# tools/container/assemble uninstalls these packages.
REMOVED: Final = {"lupa"}


def main() -> None:
    packages = Path(sysconfig.get_path("purelib"))
    assert (os.getuid(), os.getgid()) == (10001, 10001)
    assert not os.access(packages, os.W_OK)
    installed = {(canonicalize_name(one.name), one.version) for one in distributions()}
    pins = {f"{name}=={version}" for name, version in installed if name != "redoubt"}
    locked = locked_pins(Path(sys.argv[1]))
    assert pins == locked, f"Only in the image: {pins - locked}. Only in the lock file: {locked - pins}."

    components = json.loads((DOCUMENTS / "sbom.cdx.json").read_bytes())["components"]
    assert installed <= {(one["name"], one["version"]) for one in components}
    bundled = {inner["name"] for one in components for inner in one.get("components", [])}
    assert {"lua", *(library.name for library in packages.glob("*.libs/*"))} <= bundled
    notices = (DOCUMENTS / "THIRD-PARTY-NOTICES.txt").read_text(encoding="utf-8")
    assert [name for name, version in installed if f"\n{name} {version} (" not in notices] == []

    # Some packages silently fall back to Python if their extension module does not load.
    for module in (*packages.rglob("*.cpython-*.so"), *packages.rglob("*.abi3.so")):
        ctypes.CDLL(str(module))
    print(f"{len(pins)} packages match the lock file, the SBOM and the notices")


def locked_pins(lock: Path) -> set[str]:
    """Return the pins that apply to this platform."""
    lines = [line.rstrip(" \\") for line in lock.read_text().splitlines() if line[:1].isalnum()]
    return {
        f"{one.name}{one.specifier}"
        for one in map(Requirement, lines)
        if one.name not in REMOVED and (one.marker is None or one.marker.evaluate())
    }


if __name__ == "__main__":
    main()
