"""The application benchmark counts verified work only, and compares Redoubt with the best reference server.

The tests run the stream application, which needs no download because the project has redis-py.
"""

from __future__ import annotations

import sys
from contextlib import closing

import pytest

from bench import applications
from bench.applications import Measurement
from bench.support import application_runner
from bench.support.application_runner import APPLICATIONS, running_application
from bench.support.masters import POD_TLS, STANDALONE, running_master
from testbed.processes import server_command

STREAM = APPLICATIONS["stream"]


@pytest.fixture(autouse=True)
def project_python(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(application_runner, "python_with", lambda *_: sys.executable)


@pytest.mark.process
def test_a_round_counts_neither_the_warm_up_nor_the_final_check() -> None:
    [measured] = applications.measure_round(STREAM, {"interpreted": server_command()}, 210, POD_TLS).values()
    assert measured.units == measured.calls["xadd"] == measured.calls["xack"] == 210
    assert set(measured.calls) == {"xadd", "xreadgroup", "xack"}


@pytest.mark.process
def test_an_error_reply_or_a_wrong_result_ends_the_run() -> None:
    with (
        running_master("interpreted", server_command(), STANDALONE) as master,
        running_application(STREAM, master.name, master.port, master.password) as instance,
        closing(master.connect()) as connection,
    ):
        instance.run_burst(3)
        applications.reset_statistics(master)
        connection.ask("GET", "orders")
        with pytest.raises(SystemExit, match=r"WRONGTYPE:count=1\. Failed commands: get"):
            applications.read_statistics(master, Measurement())
        connection.ask("XADD", "orders", "*", "id", "3")
        with pytest.raises(SystemExit, match="entry 3: expected"):
            instance.run_burst(3)


def test_the_ratio_is_that_of_the_medians_to_the_best_reference() -> None:
    cpu_us = {"compiled": (20, 90, 40), "redis-8.8": (20, 60, 40), "valkey-9": (10, 30, 40)}
    results = {name: [Measurement(10, one * 1000, 0.5) for one in rounds] for name, rounds in cpu_us.items()}
    row = applications.summary_table({STREAM: results}).splitlines()[-1]
    assert row.endswith("| 4.00 | 4.00 | 3.00 | **0.75x** | Valkey 9.1 | 20 (20) |")
