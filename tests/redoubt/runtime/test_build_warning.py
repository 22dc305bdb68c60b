"""The startup warning of the interpreted server."""

from __future__ import annotations

import re

import pytest

from testbed.processes import server_process


@pytest.mark.process
def test_only_the_interpreted_server_warns_once_about_its_cost_and_names_the_remedy() -> None:
    with server_process() as server:
        log = server.log()
    warnings = [line for line in log.splitlines() if " # WARNING: This server is interpreted." in line]
    if "build=compiled" in log:
        assert warnings == []
    else:
        [warning] = warnings
        assert "CPU and memory" in warning and re.search(r"REDOUBT_MYPYC=1 /.+ -m pip install", warning)
