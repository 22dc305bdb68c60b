"""Run Apache Airflow from PyPI with the Celery executor: an API server, a scheduler and a worker.

The only DAG has more tasks than the worker can take. Each task notes its start in a file and waits for
`release`, so that a test can fail over while some tasks run and the others are in the broker's queue.
"""

from __future__ import annotations

import os
import secrets
import signal
import socket
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from testbed.client_libraries import python_with

PACKAGES = (
    "apache-airflow-core==3.4.1",
    "apache-airflow-providers-celery==4.1.0",
    "apache-airflow-providers-redis==4.7.1",
    "celery==5.7.0",
)
TASKS = [f"task{number}" for number in range(8)]
COMMAND_TIMEOUT_S = 300
DAG = """\
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG

with DAG("queue", is_paused_upon_creation=False):
    for name in {tasks!r}:
        run = "{home}/{{{{ run_id }}}}"
        script = f"echo {{name}} >> {{run}}.started; until [ -e {{run}}.released ]; do sleep 0.2; done"
        BashOperator(task_id=name, bash_command=script)
"""


class Airflow:
    """One installation, with its files in `home`."""

    tasks = TASKS

    def __init__(self, home: Path, broker_url: str) -> None:
        self._home = home
        self._python = python_with(*PACKAGES)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        settings = {
            "CELERY__BROKER_URL": broker_url,
            "CELERY__WORKER_CONCURRENCY": "2",
            "CELERY__SYNC_PARALLELISM": "1",
            "CORE__EXECUTOR": "CeleryExecutor",
            "CORE__LOAD_EXAMPLES": "False",
            "CORE__EXECUTION_API_SERVER_URL": f"http://127.0.0.1:{port}/execution/",
            "API__HOST": "127.0.0.1",
            "API__PORT": str(port),
            "API_AUTH__JWT_SECRET": secrets.token_hex(32),
        }
        self._environment = {
            "PATH": f"{Path(self._python).parent}:{os.environ['PATH']}",
            "HOME": str(home),
            "AIRFLOW_HOME": str(home),
            **{f"AIRFLOW__{name}": value for name, value in settings.items()},
        }

    def run(self, *words: str) -> None:
        """Run a command of the CLI to its end."""
        command = [self._python, "-m", "airflow", *words]
        subprocess.run(command, env=self._environment, cwd=self._home, timeout=COMMAND_TIMEOUT_S, check=True)

    @contextmanager
    def service(self, *words: str) -> Iterator[None]:
        """Run a component with its child processes, and log to a file."""
        with (self._home / f"{words[0]}.log").open("w") as log:
            process = subprocess.Popen(
                [self._python, "-m", "airflow", *words],
                env=self._environment,
                cwd=self._home,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            yield
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def trigger(self, run: str) -> None:
        self.run("dags", "trigger", "queue", "--run-id", run)

    def release(self, run: str) -> None:
        (self._home / f"{run}.released").touch()

    def started(self, run: str) -> list[str]:
        """Return the tasks that have started, once for each start."""
        path = self._home / f"{run}.started"
        return path.read_text().split() if path.exists() else []

    def state(self, run: str) -> str:
        with closing(sqlite3.connect(self._home / "airflow.db", timeout=60)) as database:
            return str(database.execute("SELECT state FROM dag_run WHERE run_id = ?", (run,)).fetchone()[0])


@contextmanager
def running_airflow(home: Path, broker_url: str) -> Iterator[Airflow]:
    """Install and start Airflow. Every component listens only on loopback."""
    airflow = Airflow(home, broker_url)
    (home / "dags").mkdir()
    (home / "dags" / "queue_dag.py").write_text(DAG.format(tasks=TASKS, home=home))
    airflow.run("db", "migrate")
    airflow.run("dags", "reserialize")
    with ExitStack() as services:
        services.enter_context(airflow.service("api-server", "--apps", "execution"))
        services.enter_context(airflow.service("scheduler", "--skip-serve-logs"))
        services.enter_context(airflow.service("celery", "worker", "--skip-serve-logs"))
        try:
            yield airflow
        finally:
            for started in home.glob("*.started"):  # A task has its own process group.
                airflow.release(started.stem)
