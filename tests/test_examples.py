"""Outside `make proof`, generated examples do not depend on which modules are imported."""

import subprocess
import sys

import pytest

from tests.test_tidy import ROOT

pytestmark = pytest.mark.slow

SCRIPT = """
import tests.conftest, {module}
from hypothesis import given, strategies as st
given(st.text() | st.integers())(lambda value: print(ascii(value)))()
"""


def test_hypothesis_examples_do_not_depend_on_imported_modules(monkeypatch):
    monkeypatch.delenv("REDOUBT_PROOF", raising=False)
    one, other = (
        subprocess.check_output([sys.executable, "-c", SCRIPT.format(module=module)], cwd=ROOT).splitlines()
        for module in ("json", "redoubt_operator.model.names")
    )
    assert len(one) == 100
    assert one == other
