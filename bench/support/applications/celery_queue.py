"""A Celery producer and prefork worker with default settings. The server is broker and result backend.

A unit is one task that is sent and executed, and whose result is fetched. The worker records each execution
in a file in the working directory, so that counting executions costs the server nothing.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from celery import Celery  # type: ignore[import-not-found]

from bench.support.applications.bursts import TIMEOUT_S, expect, order, run_bursts, server_url

EXECUTIONS: Final = Path("executions")
URL: Final = server_url()


def invoice(placed: dict[str, Any]) -> dict[str, int]:
    return {"order": placed["id"], "cents": sum(item["quantity"] * item["cents"] for item in placed["items"])}


def execute(placed: dict[str, Any]) -> dict[str, int]:
    expect("task argument", placed, order(placed["id"]))
    with EXECUTIONS.open("a") as file:
        file.write(f"{placed['id']}\n")
    return invoice(placed)


app = Celery("shop", broker=URL, backend=URL)
task = app.task(name="shop.invoice")(execute)


def burst(numbers: range) -> None:
    results = [task.delay(order(number)) for number in numbers]
    for number, result in zip(numbers, results, strict=True):
        expect(f"result of task {number}", result.get(timeout=TIMEOUT_S), invoice(order(number)))


def main() -> None:
    if sys.argv[2:] == ["worker"]:
        app.worker_main(["worker"])
        return
    with subprocess.Popen([*sys.orig_argv, "worker"], stdin=subprocess.DEVNULL, stdout=sys.stderr) as worker:
        try:
            total = run_bursts(burst)
        finally:
            worker.terminate()
    expect("executed tasks", sorted(map(int, EXECUTIONS.read_text().split())), list(range(total)))
    expect("queued and unacknowledged tasks", app.backend.client.exists("celery", "unacked"), 0)


if __name__ == "__main__":
    main()
