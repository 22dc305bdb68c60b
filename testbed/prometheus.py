"""A real Prometheus that scrapes the operator and evaluates the chart's alerting rules.

The end-to-end tests and the chaos campaign ask it which alerts are active. It scrapes and evaluates every
second, and keeps the operator's labels as the chart's ServiceMonitor does.
"""

from __future__ import annotations

import json
import subprocess
import urllib.request
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import yaml

from devcluster.deployment import REPOSITORY
from testbed.ports import free_port
from testbed.utilities import program

OPERATOR_METRICS_PORT: Final = 8080
REQUEST_TIMEOUT_S: Final = 10
Rule = Mapping[str, Any]


def shipped_rules(checkout: Path = REPOSITORY) -> list[Rule]:
    """Read the alerting rules of the operator's chart in this or another checkout."""
    rules: list[Rule] = yaml.safe_load((checkout / "charts/redoubt-operator/files/alerts.yaml").read_text())
    return rules


class Prometheus:
    """A running Prometheus."""

    def __init__(self, directory: Path, address: str, process: subprocess.Popen[bytes]) -> None:
        self._directory = directory
        self._address = address
        self._process = process
        self._targets: list[str] = []

    def scrape(self, operator_pods: Iterable[Mapping[str, Any]]) -> None:
        """Scrape these Pods from now on. Prometheus takes up to 10 seconds to follow a change."""
        addresses = filter(None, (pod["status"].get("podIP") for pod in operator_pods))
        targets = sorted(f"{address}:{OPERATOR_METRICS_PORT}" for address in addresses)
        if targets != self._targets:
            self._targets = targets
            draft = self._directory / "targets.draft"
            draft.write_text(json.dumps([{"targets": targets}]))
            draft.rename(self._directory / "targets.json")

    def alerts(self) -> list[dict[str, Any]] | None:
        """Return the pending and firing alerts, or None while Prometheus is starting or overloaded."""
        url = f"http://{self._address}/api/v1/alerts"
        try:
            with urllib.request.urlopen(url, timeout=REQUEST_TIMEOUT_S) as answer:
                alerts: list[dict[str, Any]] = json.load(answer)["data"]["alerts"]
        except OSError:
            assert self._process.poll() is None, (self._directory / "log").read_text()
            return None
        return alerts

    def firing(self) -> set[str]:
        """Return the names of the firing alerts."""
        return {one["labels"]["alertname"] for one in self.alerts() or () if one["state"] == "firing"}


@contextmanager
def running_prometheus(directory: Path, rules: Sequence[Rule]) -> Iterator[Prometheus]:
    """Run Prometheus with these rules. It has no targets until `scrape` is called."""
    (directory / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "redoubt", "rules": rules}]}))
    discovery = {"files": [str(directory / "targets.json")], "refresh_interval": "1s"}
    settings = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yaml"],
        "scrape_configs": [{"job_name": "operator", "honor_labels": True, "file_sd_configs": [discovery]}],
    }
    (directory / "prometheus.yaml").write_text(yaml.safe_dump(settings))
    address = f"127.0.0.1:{free_port()}"
    command = [
        program("prometheus"),
        f"--config.file={directory}/prometheus.yaml",
        f"--storage.tsdb.path={directory}/data",
        f"--web.listen-address={address}",
    ]
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        yield Prometheus(directory, address, process)
    finally:
        process.kill()  # Its data is not needed.
        process.wait()
