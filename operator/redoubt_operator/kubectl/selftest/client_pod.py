"""Build the Pod that runs `writer.py`, and read its reports.

The Pod copies the image, the identity and the placement of a running member, because the platform has
admitted those. It has the label of job Pods, which network policies let through to the servers.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from importlib.resources import files
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.model import names
from redoubt_operator.plan.manifests.objects import AUTH_PATH, TLS_PATH
from redoubt_operator.plan.manifests.pod_templates import job_template
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import ClientAuthentication, TlsMode
from redoubt_operator.resource.topology import Topology

CONTAINER: Final = "client"
ANNOTATION_REQUEST: Final = f"{names.GROUP}/selftest-request"
REQUEST_PATH: Final = "/etc/redoubt-selftest"
COPIED_POD_FIELDS: Final = (
    "securityContext", "imagePullSecrets", "serviceAccountName", "nodeSelector", "tolerations",
    "schedulerName", "runtimeClassName", "automountServiceAccountToken", "enableServiceLinks",
)  # fmt: skip
COPIED_CONTAINER_FIELDS: Final = ("image", "imagePullPolicy", "securityContext", "terminationMessagePolicy")
# The client needs little, but a quota can require every request and limit that a member has.
RESOURCES_MAX: Final = {"cpu": "250m", "memory": "256Mi", "ephemeral-storage": "1Gi"}
# The client is ready while it runs. Some policies reject a container without probes.
PROBE: Final = {"exec": {"command": ["true"]}, "timeoutSeconds": 10}


def client_name(cluster: str) -> str:
    """Return the name of the client Pod."""
    return f"{cluster}-client"


def client_pod(metadata: Json, spec: ClusterSpec, member: Json, addresses: Mapping[str, str]) -> Json:
    """Build the Pod. `metadata` has its namespace and owner. `addresses` maps Services to cluster IPs."""
    cluster = member["metadata"]["labels"][names.LABEL_CLUSTER]
    [server] = [one for one in member["spec"]["containers"] if one["name"] == names.CONTAINER]
    settings = {
        "host": names.service_host(names.client_service_name(cluster), metadata["namespace"]),
        "port": names.PORT_CLIENT,
        "serviceAddresses": addresses,
        "followsRedirects": spec.topology is Topology.CLUSTER,
        "passwordFile": f"{AUTH_PATH}/{names.SECRET_KEY}",
        "requestFile": f"{REQUEST_PATH}/request",
        "tls": "" if spec.tls.mode is TlsMode.OFF else TLS_PATH,
        "hasClientCertificate": spec.tls.client_authentication is ClientAuthentication.REQUIRED,
    }
    request = {"path": "request", "fieldRef": {"fieldPath": f"metadata.annotations['{ANNOTATION_REQUEST}']"}}
    volumes: dict[str, Json] = {
        REQUEST_PATH: {"name": "request", "downwardAPI": {"items": [request]}},
        AUTH_PATH: {"name": "auth", "secret": {"secretName": names.connection_secret_name(cluster)}},
    }
    if settings["tls"]:
        volumes[TLS_PATH] = {"name": "tls", "secret": {"secretName": names.certificate_name(cluster)}}
    container = {
        **{name: server[name] for name in COPIED_CONTAINER_FIELDS if name in server},
        "name": CONTAINER,
        "command": ["python3", "-I", "-c", (files(__package__) / "writer.py").read_text()],
        "args": [json.dumps(settings)],
        "resources": {part: _reduced(server["resources"].get(part, {})) for part in ("requests", "limits")},
        "readinessProbe": PROBE,
        "livenessProbe": PROBE,
        "volumeMounts": [{"name": one["name"], "mountPath": path} for path, one in volumes.items()],
    }
    template = job_template(spec)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            **metadata,
            "name": client_name(cluster),
            "labels": {**template.labels, **metadata["labels"], names.LABEL_APP: names.BACKUP_APP},
            "annotations": {**template.annotations, ANNOTATION_REQUEST: json.dumps({"id": 0})},
        },
        "spec": {
            **{name: member["spec"][name] for name in COPIED_POD_FIELDS if name in member["spec"]},
            "restartPolicy": "Never",  # A second run would not know the acknowledged writes.
            "containers": [container],
            "volumes": list(volumes.values()),
        },
    }


def reports_in(log: str) -> list[Json]:
    """Return the JSON lines in the client's log, oldest first."""
    reports = []
    for line in log.splitlines():
        with suppress(ValueError):
            reports.append(json.loads(line))
    return [one for one in reports if isinstance(one, dict)]


def _reduced(amounts: Mapping[str, str]) -> dict[str, str]:
    return {
        name: min(amounts[name], most, key=lambda text: quantity.parse(text) or 0)
        for name, most in RESOURCES_MAX.items()
        if name in amounts
    }
