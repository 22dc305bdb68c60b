"""An application leaks connections with the operator's own password, and the cluster stays manageable."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from redoubt.resp.replies import encode_command
from redoubt.toolkit.connection import Client
from redoubt.toolkit.options import ConnectionOptions
from redoubt_operator.model.names import API_VERSION, BACKUP_KIND, PORT_CLIENT
from testbed.prometheus import running_prometheus, shipped_rules
from testbed.s3 import CREDENTIALS
from tests.e2e.conftest import create, pod_uids

pytestmark = pytest.mark.cluster

MAXCLIENTS = 20
ALERT = "RedoubtUserExhaustsConnections"


class Leak:
    """Takes every connection that any server offers, and never closes one."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.password = deployment.password
        self.held: list[socket.socket] = []
        self.has_ended = threading.Event()

    def run(self) -> None:
        while not self.has_ended.wait(0.3):
            for host in self.hosts():
                with suppress(OSError):
                    while self.take(host):
                        pass

    def hosts(self) -> list[str]:
        return [pod["status"]["podIP"] for pod in self.deployment.pods() if pod["status"].get("podIP")]

    def take(self, host: str) -> bool:
        """Open one more connection. Return False if the server is full. Raises OSError."""
        connection = socket.create_connection((host, PORT_CLIENT), 5)
        self.held.append(connection)
        connection.sendall(encode_command([b"AUTH", self.password.encode()]))
        if connection.recv(256).startswith(b"-ERR max number of clients reached"):
            connection.close()
            return False
        connection.sendall(b"PING\r\n")
        if connection.recv(256) != b"+PONG\r\n":
            raise ConnectionError("the server is not serving")
        return True

    def wait_until_full(self) -> None:
        def is_full() -> bool:
            with suppress(OSError):
                return not any(map(self.take, self.hosts()))
            return False

        self.deployment.wait_until(is_full, TIMEOUT_S, "every server refuses clients")

    def ask_reserved(self, host: str, *words: bytes) -> Any:
        client = Client(ConnectionOptions(host=host, port=PORT_CLIENT, password=self.password, reserved=True))
        try:
            return client.exchange(list(words))
        finally:
            client.close()


@contextmanager
def leaking(deployment: Deployment) -> Iterator[Leak]:
    leak = Leak(deployment)
    thread = threading.Thread(target=leak.run)
    thread.start()
    try:
        leak.wait_until_full()
        yield leak
    finally:
        leak.has_ended.set()
        thread.join()
        for connection in leak.held:
            connection.close()


def master_of(deployment: Deployment) -> str:
    return "".join(deployment.running_pods("master"))


def change(deployment: Deployment, **fields: Any) -> None:
    deployment.apply(**deployment.resource()["spec"] | fields)
    deployment.wait_shards(1)


def back_up(deployment: Deployment, endpoint: str) -> dict[str, Any]:
    """Create a backup, and return its final status."""
    store = {"s3": {"bucket": "backups", "endpoint": endpoint, "credentialsSecretName": "leak"}}
    spec = {"clusterName": deployment.name, "store": store, "verify": "None"}
    backup = {"apiVersion": API_VERSION, "kind": BACKUP_KIND, "metadata": {"name": "leak"}, "spec": spec}

    def status() -> dict[str, Any]:
        path = f"/apis/{API_VERSION}/namespaces/default/redoubtbackups/leak"
        return dict(deployment.platform.read(path).get("status") or {})

    deployment.write_secret("leak", **CREDENTIALS)
    deployment.platform.kubectl("apply", "-f", "-", input=json.dumps(backup))
    try:
        deployment.wait_until(
            lambda: status().get("phase") in ("Complete", "Failed"), TIMEOUT_S, "the backup"
        )
        return status()
    finally:
        deployment.platform.kubectl("delete", "redoubtbackup/leak")
        deployment.delete_secret("leak")


def test_a_leak_stops_no_repair(
    deployment: Deployment, endpoint: str, tmp_path: Path, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    create(deployment, shards=1, config={"maxclients": str(MAXCLIENTS)})
    with deployment.cluster_client() as client:
        client.set("key", "kept")
    rules = [{name: value for name, value in rule.items() if name != "for"} for rule in shipped_rules()]
    with running_prometheus(tmp_path, rules) as prometheus, leaking(deployment) as leak:
        prometheus.scrape(deployment.operator_pods())
        # The operator's connections are older than the leak. Close them without freeing a place for them.
        for host in leak.hosts():
            leak.ask_reserved(host, b"CONFIG", b"SET", b"maxclients", b"1")
            for line in leak.ask_reserved(host, b"CLIENT", b"LIST", b"TYPE", b"normal").splitlines():
                if b" cmd=ping " not in line:
                    leak.ask_reserved(host, b"CLIENT", b"KILL", b"ID", line.split()[0].removeprefix(b"id="))

        assert back_up(deployment, endpoint)["phase"] == "Complete"

        change(deployment, replicasPerShard=2)
        leak.wait_until_full()

        killed = master_of(deployment)
        deployment.platform.faults.kill(killed, deployment.namespace)
        deployment.wait_until(lambda: master_of(deployment) not in ("", killed), TIMEOUT_S, "the failover")
        deployment.wait_shards(1)
        leak.wait_until_full()

        before = pod_uids(deployment)
        change(deployment, podTemplate={"annotations": {"roll": "1"}})
        assert not before & pod_uids(deployment)
        leak.wait_until_full()
        assert [leak.ask_reserved(host, b"DBSIZE") for host in leak.hosts()] == [1, 1, 1]

        def named_users() -> set[str]:
            firing = [one["labels"] for one in prometheus.alerts() or () if one["state"] == "firing"]
            return {labels["user"] for labels in firing if labels["alertname"] == ALERT}

        deployment.wait_until(lambda: named_users() == {"default"}, TIMEOUT_S, "the alert names the user")
