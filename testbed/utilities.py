"""Third-party programs that tests and benchmarks run, and where each comes from if the machine lacks it.

`program(name)` returns a path or raises an error that names the cause, so a missing program never skips a
test. Downloaded programs get a launcher in one directory, which `extend_path` adds to PATH.
"""

from __future__ import annotations

import functools
import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

from devcluster import prebuilt
from devcluster.state import cache_directory
from testbed import debian, reference_servers

DEBIAN_PACKAGES: Final = {
    "buildah": ("buildah",),
    "chromium-headless-shell": ("chromium-headless-shell", "fonts-dejavu-core"),
    "docker-registry": ("docker-registry",),
    "haproxy": ("haproxy",),
    "ip": ("iproute2",),
    "jq": ("jq",),
    "nft": ("nftables",),
    "php": ("php-redis", "php-cli"),
    "prometheus": ("prometheus",),
    "promtool": ("prometheus",),
    "ps": ("procps",),
    "skopeo": ("skopeo",),
    "strace": ("strace",),
    "systemd-analyze": ("systemd",),
}
NODE: Final = ("nodejs==26.10.0",)
JAVA: Final = ("openjdk==25.0.2", "maven==3.9.16")
CONDA_PACKAGES: Final = {"node": NODE, "npm": NODE, "java": JAVA, "mvn": JAVA}
LIBRARY_DIRECTORIES: Final = (
    "usr/lib/*-linux-gnu",
    "lib/*-linux-gnu",
    "usr/lib/*-linux-gnu/systemd",
    "usr/lib/*-linux-gnu/pulseaudio",
)
BROWSERS: Final = ("chromium-headless-shell", "chromium", "google-chrome")


def launchers() -> Path:
    return cache_directory() / "programs"


def extend_path() -> None:
    """Put Redis 7.0 and the launchers on this process's PATH, whether or not they are downloaded yet."""
    ours = [str(reference_servers.launchers()), str(launchers())]
    others = [place for place in os.environ["PATH"].split(os.pathsep) if place not in ours]
    os.environ["PATH"] = os.pathsep.join([*ours, *others])


@functools.cache
def program(name: str) -> str:
    """Return the path of a program, and download it first if the machine lacks it."""
    launcher = launchers() / name
    if launcher.exists():
        return str(launcher)
    installed = shutil.which(name)
    if installed and _is_complete(name, installed):
        return installed
    if name in CONDA_PACKAGES:
        directory = prebuilt.install(*CONDA_PACKAGES[name])
        variables = {"PATH": f"{directory}:/usr/bin:/bin", "JAVA_HOME": str(directory.parent / "lib/jvm")}
        debian.write_launcher(launcher, [directory / name], variables)
        return str(launcher)
    try:
        root = debian.unpack_with_dependencies(*DEBIAN_PACKAGES[name])
    except RuntimeError as error:
        raise RuntimeError(f"the tests need {name}, which cannot be downloaded: {error}") from None
    debian.write_launcher(launcher, _command(name, root), _variables(name, root))
    return str(launcher)


def browser() -> str:
    """Return the path of Chromium."""
    return next(filter(None, map(shutil.which, BROWSERS)), None) or program(BROWSERS[0])


def _is_complete(name: str, path: str) -> bool:
    """Return whether the machine's program has the optional part that the tests use."""
    needed = {"php": ("-m", "redis"), "java": ("--list-modules", "jdk.compiler")}
    if name not in needed:
        return True
    option, part = needed[name]
    return part in subprocess.run([path, option], capture_output=True, text=True).stdout


def _command(name: str, root: Path) -> list[str | Path]:
    if name == "php":
        extensions = [_find(root, f"usr/lib/php/*/{one}.so") for one in ("igbinary", "redis")]
        return [_find(root, "usr/bin/php[0-9].*"), "-n", *(f"-dextension={one}" for one in extensions)]
    if name == "chromium-headless-shell":
        return [_find(root, f"usr/lib/chromium/{name}")]
    return [_find(root, *(f"{place}/{name}" for place in ("usr/bin", "usr/sbin", "bin", "sbin")))]


def _variables(name: str, root: Path) -> dict[str, str]:
    places = [str(place) for pattern in LIBRARY_DIRECTORIES for place in root.glob(pattern)]
    variables = {"LD_LIBRARY_PATH": os.pathsep.join(places)} if places else {}
    if name == "chromium-headless-shell":
        fonts = f"<fontconfig><dir>{root}/usr/share/fonts</dir><cachedir>{root}/cache</cachedir></fontconfig>"
        (root / "fonts.conf").write_text(fonts, encoding="utf-8")
        variables["FONTCONFIG_FILE"] = str(root / "fonts.conf")
    if name == "buildah":  # It reads its signature policy from /etc or from the home directory.
        home = root / "home"
        shutil.copytree(_find(root, "etc/containers"), home / ".config/containers", dirs_exist_ok=True)
        variables["HOME"] = str(home)
    return variables


def _find(root: Path, *patterns: str) -> Path:
    """Return a file of the unpacked packages, or of a dependency that the machine already had."""
    for base in (root, Path("/")):
        for pattern in patterns:
            if found := sorted(base.glob(pattern)):
                return found[-1]
    raise RuntimeError(f"the packages in {root} do not contain {patterns[0]}")
