"""Read the shell commands of a how-to guide, and run them against a test cluster."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

from devcluster.deployment import REPOSITORY, Deployment

BLOCK = re.compile(r"^( *)```sh\n(.*?)^\1```", re.MULTILINE | re.DOTALL)


def commands_by_section(guide: str, part: str = "") -> dict[str, str]:
    """Return the commands of each section that has any, by heading and in page order.

    With `part`, the sections are the subsections of that second-level heading.
    """
    text = (REPOSITORY / "docs" / "how-to" / guide).read_text()
    if part:
        text = text.split(f"\n## {part}\n")[1].partition("\n## ")[0]
    sections = (section.partition("\n") for section in text.split("\n### " if part else "\n## ")[1:])
    return {
        heading: "".join(textwrap.dedent(block) for _, block in blocks)
        for heading, _, body in sections
        if (blocks := BLOCK.findall(body))
    }


def run_as_printed(deployment: Deployment, commands: str) -> str:
    """Run commands with this cluster's name in place of `demo`, and return their output."""
    environment = dict(deployment.platform.environment)
    environment["PATH"] += os.pathsep + str(Path(sys.executable).parent)
    script = re.sub(r"\bdemo\b", deployment.name, commands)
    ran = subprocess.run(["bash", "-ec", script], env=environment, input="", capture_output=True, text=True)
    assert (ran.returncode, ran.stderr) == (0, ""), commands
    return ran.stdout
