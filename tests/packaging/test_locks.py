"""The images install every declared dependency, in the version that constraints.txt records."""

import re
import subprocess
import sys

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from testbed.processes import ROOT

EXTRAS = {
    "compile": ["compile", "server"],
    "server": ["search", "phonetic"],
    "operator": ["operator", "phonetic"],
}


def pins(path: str) -> dict[str, str]:
    found = re.findall(r"^([\w.-]+)==(\S+)", (ROOT / path).read_text(), re.MULTILINE)
    return {canonicalize_name(name): version for name, version in found}


@pytest.mark.parametrize("name", EXTRAS)
def test_a_lock_file_is_up_to_date(name: str) -> None:
    locked, tested = pins(f"tools/locks/{name}.lock"), pins("constraints.txt")
    declared = subprocess.check_output([sys.executable, "tools/extra", *EXTRAS[name]], cwd=ROOT, text=True)
    for requirement in map(Requirement, declared.splitlines()):
        version = locked.get(canonicalize_name(requirement.name))
        assert version is not None and version in requirement.specifier, f"run tools/lock for {requirement}"
    # The other locked packages are for other platforms.
    assert {one for one in locked.keys() & tested.keys() if locked[one] != tested[one]} == set()
