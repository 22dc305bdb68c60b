"""The real Gatekeeper, as a local process that admits every write of a devcluster.

Gatekeeper has no prebuilt package, so the first use builds it from its Go module. The CRDs and the webhook
configuration come from that module too. The rules are in gatekeeper_rules.yaml.
"""

import json
import shutil
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.request import ProxyHandler, build_opener

import yaml

from devcluster import golang
from devcluster.cluster import DevCluster
from devcluster.deployment import TIMEOUT_S, Deployment
from testbed.ports import free_port

MODULE: Final = "github.com/open-policy-agent/gatekeeper/v3@v3.23.1"
RULES: Final = Path(__file__).with_name("gatekeeper_rules.yaml")
NEEDED_KINDS: Final = ("Namespace", "ServiceAccount", "CustomResourceDefinition")
POD: Final = "gatekeeper"
LOG: Final = "gatekeeper.log"
HOST: Final = "127.0.0.1"  # The API server's certificate covers this address.


@contextmanager
def running_gatekeeper(cluster: DevCluster, directory: Path) -> Iterator[None]:
    """Enforce the rules until the block ends. The cluster accepts no writes afterwards."""
    shipped = list(
        yaml.safe_load_all((golang.download_module(MODULE) / "deploy/gatekeeper.yaml").read_text())
    )
    _create(cluster, [*(one for one in shipped if one["kind"] in NEEDED_KINDS), _placeholder(shipped)])
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    for suffix in ("crt", "key"):
        shutil.copy(cluster.state.pki / f"apiserver.{suffix}", directory / f"tls.{suffix}")
    port, health = free_port(), f"{HOST}:{free_port()}"
    command = _command(directory, port, health)
    with (
        (directory / LOG).open("w") as log,
        subprocess.Popen(command, env=cluster.environment | {"POD_NAME": POD}, stderr=log) as process,
    ):
        try:
            Deployment(cluster).wait_until(lambda: _is_ready(health), TIMEOUT_S, f"{log.name} shows a start")
            _load_rules(cluster)
            [webhooks] = [one for one in shipped if one["kind"] == "ValidatingWebhookConfiguration"]
            _register(cluster, webhooks, port)
            yield
        finally:
            process.kill()


def denials(directory: Path) -> list[str]:
    """Return what the Gatekeeper in this directory has refused so far."""
    lines = (directory / LOG).read_text().splitlines()
    entries = (json.loads(line) for line in lines if '"event_type":"violation"' in line)
    return [f"{one['resource_kind']} {one['resource_name']}: {one['msg']}" for one in entries]


def _placeholder(shipped: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a Pod that never starts. Gatekeeper's status objects are deleted unless their Pod exists."""
    deployment = next(one for one in shipped if one["kind"] == "Deployment")
    metadata = {"name": POD, "namespace": deployment["metadata"]["namespace"]}
    spec = deployment["spec"]["template"]["spec"] | {"schedulerName": "none"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _command(directory: Path, port: int, health: str) -> list[str]:
    return [
        str(golang.build_program(MODULE)),
        *(f"--operation={one}" for one in ("webhook", "status", "generate")),
        f"--host={HOST}",
        f"--port={port}",
        f"--health-addr={health}",
        f"--cert-dir={directory}",
        "--disable-cert-rotation",
        "--log-denies",
        # Metrics cannot be turned off, and the default exporter would listen on all addresses.
        "--metrics-backend=opentelemetry",
        f"--otlp-endpoint={health}",
        "--otlp-metric-interval=24h",
    ]


def _is_ready(health: str) -> bool:
    try:
        with build_opener(ProxyHandler({})).open(f"http://{health}/readyz", timeout=TIMEOUT_S):
            return True
    except OSError:
        return False


def _load_rules(cluster: DevCluster) -> None:
    for rule in yaml.safe_load_all(RULES.read_text()):
        _create(cluster, [rule])
        name = f"{rule['kind']}/{rule['metadata']['name']}"
        if rule["kind"] == "ConstraintTemplate":
            _wait(cluster, name, "jsonpath={.status.created}=true")
            _wait(
                cluster, f"crd/{rule['metadata']['name']}.constraints.gatekeeper.sh", "condition=Established"
            )
        elif rule["kind"] != "Config":
            _wait(cluster, name, "jsonpath={.status.byPod[0].enforced}=true")


def _register(cluster: DevCluster, configuration: dict[str, Any], port: int) -> None:
    authority = b64encode((cluster.state.pki / "ca.crt").read_bytes()).decode()
    for webhook in configuration["webhooks"]:
        url = f"https://{HOST}:{port}{webhook['clientConfig']['service']['path']}"
        webhook["clientConfig"] = {"url": url, "caBundle": authority}
        # By default, a write that Gatekeeper does not answer within 3 s is admitted unchecked.
        webhook |= {"failurePolicy": "Fail", "timeoutSeconds": 30}
    _create(cluster, [configuration])


def _create(cluster: DevCluster, items: list[dict[str, Any]]) -> None:
    cluster.kubectl(
        "create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )


def _wait(cluster: DevCluster, name: str, goal: str) -> None:
    cluster.kubectl("wait", name, f"--for={goal}", f"--timeout={TIMEOUT_S}s", timeout_s=2 * TIMEOUT_S)
