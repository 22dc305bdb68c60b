"""The command lines of the control plane's processes, and the readiness check.

The flags adapt a production control plane to one machine: no fsync, no leader election, no unused serving
ports, and failure timeouts of a few seconds. The endpoint controllers are off, because the API rejects
loopback addresses in EndpointSlices. The kubelet writes EndpointSlices and forwards Services instead.
"""

from __future__ import annotations

import os
import ssl
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from devcluster.state import Mode, Settings, State
from devcluster.toolchain import kubernetes_version

NODE_GRACE_S: Final = 8  # A node with an older Lease is NotReady. The Kubernetes default is 50 s.
UNREACHABLE_TOLERATION_S: Final = 10  # Then its Pods are evicted. The Kubernetes default is 300 s.
CONTROLLERS_OFF: Final = (
    "endpoints-controller",
    "endpointslice-controller",
    "endpointslice-mirroring-controller",
    "node-ipam-controller",
    "certificatesigningrequest-signing-controller",
    "certificatesigningrequest-approving-controller",
    "certificatesigningrequest-cleaner-controller",
    "resourceclaim-controller",
    "persistentvolume-attach-detach-controller",
)
# With the first minor version that has each controller. An older version rejects unknown names.
NEWER_CONTROLLERS_OFF: Final = {
    "storage-version-migrator-controller": 30,
    "device-taint-eviction-controller": 33,
}

AUDIT_DIRECTORY: Final = "REDOUBT_AUDIT"  # If set at `up`, the directory for audit logs of service accounts.
AUDIT_POLICY: Final = Path(__file__).with_name("audit-policy.yaml")
RESTRICTIVE_ADMISSION: Final = (
    "--enable-admission-plugins=OwnerReferencesPermissionEnforcement",  # As on OpenShift.
    f"--admission-control-config-file={Path(__file__).parent / 'restrictive/admission.yaml'}",
)
WEBHOOK: Final = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/restrictive"


@dataclass(frozen=True, slots=True)
class Component:
    """The name and the command line of one process."""

    name: str
    command: list[str]


def etcd(state: State, settings: Settings) -> Component:
    """Return a single etcd member without fsync."""
    client = f"http://{settings.control_plane_host}:{settings.etcd_port}"
    peer = f"http://{settings.control_plane_host}:{settings.etcd_peer_port}"
    return Component(
        "etcd",
        [
            settings.binaries["etcd"],
            "--name=devcluster",
            f"--data-dir={state.etcd}",
            "--unsafe-no-fsync",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=devcluster={peer}",
            "--log-level=warn",
            # A single member needs no quick election, and each heartbeat tick wakes it up.
            "--heartbeat-interval=500",
            "--election-timeout=2500",
        ],
    )


def apiserver(state: State, settings: Settings) -> Component:
    """Return the API server, with RBAC, tokens and PodSecurity as in any cluster."""
    pki = state.pki
    return Component(
        "kube-apiserver",
        [
            settings.binaries["kube-apiserver"],
            f"--etcd-servers=http://{settings.control_plane_host}:{settings.etcd_port}",
            f"--bind-address={settings.control_plane_address}",
            f"--advertise-address={settings.control_plane_address}",
            f"--secure-port={settings.api_port}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={pki}/apiserver.crt",
            f"--tls-private-key-file={pki}/apiserver.key",
            f"--client-ca-file={pki}/ca.crt",
            f"--token-auth-file={pki}/tokens.csv",
            "--authorization-mode=Node,RBAC",
            "--anonymous-auth=false",
            f"--service-cluster-ip-range={settings.service_range}",
            f"--service-account-key-file={pki}/service-account.key",
            f"--service-account-signing-key-file={pki}/service-account.key",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--kubelet-certificate-authority={pki}/ca.crt",
            f"--kubelet-client-certificate={pki}/kubelet-client.crt",
            f"--kubelet-client-key={pki}/kubelet-client.key",
            "--kubelet-preferred-address-types=InternalIP",
            f"--default-not-ready-toleration-seconds={UNREACHABLE_TOLERATION_S}",
            f"--default-unreachable-toleration-seconds={UNREACHABLE_TOLERATION_S}",
            "--allow-privileged=true",
            "--profiling=false",
            "--event-ttl=1h",
            "--shutdown-delay-duration=0s",
            *_auditing(),
            *(RESTRICTIVE_ADMISSION if settings.mode == Mode.RESTRICTIVE else ()),
        ],
    )


def _auditing() -> list[str]:
    """Return the flags for an audit log, if one is requested. Each supervisor has its own file.

    Each request is logged before the response, so killing the API server loses no entry.
    """
    if not (directory := os.environ.get(AUDIT_DIRECTORY)):
        return []
    return [f"--audit-policy-file={AUDIT_POLICY}", f"--audit-log-path={directory}/{os.getpid()}.log"]


def controller_manager(state: State, settings: Settings) -> Component:
    """Return the controller manager, with unneeded controllers turned off."""
    minor = int(kubernetes_version().split(".")[1])
    idle = [*CONTROLLERS_OFF, *(name for name, since in NEWER_CONTROLLERS_OFF.items() if minor >= since)]
    return Component(
        "kube-controller-manager",
        [
            settings.binaries["kube-controller-manager"],
            f"--kubeconfig={state.kubeconfig}",
            "--secure-port=0",
            "--leader-elect=false",
            "--use-service-account-credentials=false",
            f"--service-account-private-key-file={state.pki}/service-account.key",
            f"--root-ca-file={state.pki}/ca.crt",
            "--allocate-node-cidrs=false",
            "--profiling=false",
            f"--controllers=*,{','.join('-' + name for name in idle)}",
            f"--node-monitor-grace-period={NODE_GRACE_S}s",
            "--node-monitor-period=2s",
            # The default rate limits protect large clusters, and would only slow the tests down.
            "--kube-api-qps=200",
            "--kube-api-burst=400",
            "--pvclaimbinder-sync-period=2s",
            "--node-eviction-rate=10",
            "--secondary-node-eviction-rate=10",
            "--unhealthy-zone-threshold=1",
        ],
    )


def scheduler(state: State, settings: Settings) -> Component:
    """Return the scheduler."""
    return Component(
        "kube-scheduler",
        [
            settings.binaries["kube-scheduler"],
            f"--kubeconfig={state.kubeconfig}",
            "--secure-port=0",
            "--leader-elect=false",
            "--kube-api-qps=200",
            "--kube-api-burst=400",
            "--profiling=false",
            f"--authentication-kubeconfig={state.kubeconfig}",
            f"--authorization-kubeconfig={state.kubeconfig}",
        ],
    )


def is_ready(state: State, settings: Settings) -> bool:
    """Probe /readyz once. Return False on any error."""
    request = urllib.request.Request(f"{settings.api_url}/readyz")
    request.add_header("Authorization", f"Bearer {settings.admin_token}")
    try:
        context = ssl.create_default_context(cafile=str(state.pki / "ca.crt"))
        with urllib.request.urlopen(request, context=context, timeout=2) as answer:
            return bool(answer.status == 200)
    except OSError, urllib.error.URLError:
        return False
