"""A shard inside gVisor, the sandbox of GKE Sandbox. The sandbox has only a loopback network."""

from __future__ import annotations

import subprocess
import sys

from testbed import debian
from testbed.processes import ROOT, server_command
from tests.platforms.scenarios import replicate

TIMEOUT_S = 1200


def check() -> None:
    runsc = debian.unpack_with_dependencies("runsc") / "usr/bin/runsc"
    command = [runsc, "--network=none", "--ignore-cgroups", "do", sys.executable, "-m", __name__]
    # gVisor writes to a redirected file from its beginning, so the output goes through a pipe.
    done = subprocess.run(command, cwd=ROOT, input="", capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stdout + done.stderr


if __name__ == "__main__":
    replicate(server_command())
