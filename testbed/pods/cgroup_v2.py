"""Run a command where the memory controller is that of cgroup v2, as on current Kubernetes nodes.

    python -m testbed.pods.cgroup_v2 [--share DIRECTORY] -- COMMAND...

The command runs on this machine if this user can create such a cgroup, and otherwise in an emulated machine.
That is Debian's User-mode Linux, or the much slower QEMU if that kernel does not boot. The client phases of
the memory campaign take about 20 CPU minutes in User-mode Linux.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from pathlib import Path

from testbed.emulated_machine import run_emulated
from testbed.pods.limits import find_cgroup_parent
from testbed.processes import ROOT


def main() -> None:
    parser = argparse.ArgumentParser(description="Run a command on a machine with cgroup v2.")
    parser.add_argument(
        "--share",
        action="append",
        default=[],
        type=Path,
        help="A directory that the command reads, besides /usr, the repository and this Python.",
    )
    parser.add_argument("command", nargs="+", help="The command and its arguments, after --.")
    arguments = parser.parse_args()
    parent = find_cgroup_parent()
    if parent is not None and (parent / "cgroup.controllers").exists():
        os.execvp(arguments.command[0], arguments.command)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Stop the emulator, and remove its disk.
    print("This user cannot create a memory cgroup of version 2. Starting an emulated machine.", flush=True)
    shared = [ROOT, Path(sys.prefix), Path(sys.base_prefix), *arguments.share]
    sys.exit(run_emulated(arguments.command, shared))


if __name__ == "__main__":
    main()
