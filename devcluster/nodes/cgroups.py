"""The cgroup below which a node's kubelet creates its Pods, and the I/O limit that slows the node's disk.

cgroup v1 has one hierarchy for each controller, and v2 has a single hierarchy.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

ROOT: Final = Path("/sys/fs/cgroup")
CPU_WEIGHT: Final = 8  # Relative to another session on the machine, which must not starve all Pods of a node.


def create(name: str) -> None:
    """Create a cgroup with all controllers, unless it exists."""
    for hierarchy in _hierarchies():
        (hierarchy / name).mkdir(exist_ok=True)
    if _is_v2():
        (ROOT / "cgroup.subtree_control").write_text(
            " ".join(f"+{one}" for one in (ROOT / "cgroup.controllers").read_text().split())
        )
        (ROOT / name / "cpu.weight").write_text(str(100 * CPU_WEIGHT))
        return
    (ROOT / "cpu" / name / "cpu.shares").write_text(str(1024 * CPU_WEIGHT))
    for file in ("cpuset.cpus", "cpuset.mems"):  # A new cpuset is empty.
        (ROOT / "cpuset" / name / file).write_text((ROOT / "cpuset" / file).read_text())


def remove(name: str) -> None:
    """Remove a cgroup and its children, which must have no processes."""
    for hierarchy in _hierarchies():
        for directory, _, _ in os.walk(hierarchy / name, topdown=False):
            Path(directory).rmdir()


def thaw(name: str) -> None:
    """Resume the paused containers, because cgroup v1 delivers no SIGKILL to them."""
    for directory, _, _ in os.walk(ROOT / "freezer" / name):
        with suppress(FileNotFoundError):
            Path(directory, "freezer.state").write_text("THAWED")


def limit_writes(name: str, device: int, bytes_per_s: int) -> None:
    """Limit the writes of a node's containers to a block device. 0 removes the limit."""
    number = f"{os.major(device)}:{os.minor(device)}"
    if _is_v2():
        (ROOT / name / "io.max").write_text(f"{number} wbps={bytes_per_s or 'max'}")
        return
    for directory, _, _ in os.walk(ROOT / "blkio" / name):  # In v1, children do not inherit a limit.
        with suppress(FileNotFoundError):  # The container has just exited.
            Path(directory, "blkio.throttle.write_bps_device").write_text(f"{number} {bytes_per_s}")


def _is_v2() -> bool:
    return (ROOT / "cgroup.controllers").exists()


def _hierarchies() -> list[Path]:
    return [ROOT] if _is_v2() else [one for one in ROOT.iterdir() if not one.is_symlink()]
