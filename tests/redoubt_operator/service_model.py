"""The node ports and load balancers that Kubernetes and a cloud add to external access Services."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from redoubt_operator.model.names import LABEL_ADDRESS, LABEL_PLACE
from redoubt_operator.model.timestamps import rfc3339

FIRST_PORT = 30000


class ServiceModel:
    """The addresses of all Services of a world."""

    def __init__(self) -> None:
        self.node_ports: dict[str, int] = {}
        self.cluster_ips: dict[str, str] = {}
        self.has_balancers = True  # Whether the cloud creates load balancers.
        self.has_gateway_api = True
        self.gateway_says = ""  # The Gateway's reason for rejecting routes.

    def completed(self, manifest: Mapping[str, Any], now_s: float) -> Mapping[str, Any]:
        """Return an applied object as the API returns it. Only addresses that the operator uses are added."""
        if manifest["kind"] == "TLSRoute":
            said = {"type": "Accepted", "status": str(not self.gateway_says), "message": self.gateway_says}
            return {**manifest, "status": {"parents": [{"conditions": [said]}]}}
        kind = manifest.get("spec", {}).get("type")
        if manifest["kind"] != "Service":
            return manifest
        name = manifest["metadata"]["name"]
        if LABEL_ADDRESS in manifest["metadata"]["labels"]:
            ip = self.cluster_ips.setdefault(name, f"10.96.0.{len(self.cluster_ips) + 1}")
            return {**manifest, "spec": {**manifest["spec"], "clusterIP": ip}}
        if LABEL_PLACE not in manifest["metadata"]["labels"]:
            return manifest
        manifest = {**manifest, "metadata": {**manifest["metadata"], "uid": f"uid-{name}"}}
        if kind not in ("NodePort", "LoadBalancer"):
            return manifest
        number = self.node_ports.setdefault(manifest["metadata"]["name"], FIRST_PORT + len(self.node_ports))
        ports = [{**one, "nodePort": number} for one in manifest["spec"]["ports"]]
        made = {
            **manifest,
            "metadata": {**manifest["metadata"], "creationTimestamp": rfc3339(now_s)},
            "spec": {**manifest["spec"], "ports": ports},
        }
        if kind == "LoadBalancer" and self.has_balancers:
            made["status"] = {"loadBalancer": {"ingress": [{"ip": f"192.0.2.{number - FIRST_PORT}"}]}}
        return made

    def delete(self, objects: dict[tuple[str, str], Mapping[str, Any]], name: str) -> None:
        """Delete a Service, and garbage-collect the objects that have no other owner."""
        gone = objects.pop(("Service", name), None)
        uid = gone and gone["metadata"].get("uid")
        for key, one in list(objects.items()):
            owners = {owner["uid"] for owner in one["metadata"].get("ownerReferences") or ()}
            if uid and owners == {uid}:
                del objects[key]
