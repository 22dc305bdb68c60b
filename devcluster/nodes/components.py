"""The command lines of the real nodes' control plane, CoreDNS and kube-proxy.

Unlike with simulated nodes, all controllers run, and the timeouts for a failed node are the defaults of
Kubernetes.
"""

from __future__ import annotations

from typing import Final

from devcluster import control_plane
from devcluster.nodes.layout import CONTROL_PLANE, POD_RANGE
from devcluster.state import Settings, State

# Without these flags of devcluster/control_plane.py, the defaults apply.
SIMULATION_FLAGS: Final = (
    "--endpoint-reconciler-type", "--default-not-ready-", "--default-unreachable-", "--controllers",
    "--node-monitor-", "--node-eviction-", "--secondary-node-eviction-", "--unhealthy-zone-",
)  # fmt: skip
RESOLVER: Final = f"""\
nameserver {CONTROL_PLANE}
search default.svc.cluster.local svc.cluster.local cluster.local
options ndots:5
"""


def api_server(state: State, settings: Settings) -> dict[str, list[str]]:
    """Return the processes that must run first."""
    return _with_defaults(control_plane.etcd(state, settings), control_plane.apiserver(state, settings))


def api_clients(state: State, settings: Settings) -> dict[str, list[str]]:
    """Return the other processes of the hub. Its kube-proxy gives the clients their Services."""
    corefile = state.root / "Corefile"
    zone = f"kubernetes cluster.local {{\nkubeconfig {state.kubeconfig}\npods insecure\n}}"
    corefile.write_text(f".:53 {{\nbind {CONTROL_PLANE}\n{zone}\n}}\n")
    controllers = control_plane.controller_manager(state, settings), control_plane.scheduler(state, settings)
    return _with_defaults(*controllers) | {
        "coredns": [settings.binaries["coredns"], "-conf", str(corefile)],
        "kube-proxy": kube_proxy(state, settings, settings.node_name(0)),
    }


def kube_proxy(state: State, settings: Settings, node: str) -> list[str]:
    """Return the command for the kube-proxy of one network namespace."""
    return [
        settings.binaries["kube-proxy"],
        f"--kubeconfig={state.kubeconfig}",
        f"--cluster-cidr={POD_RANGE}",
        f"--hostname-override={node}",
        "--proxy-mode=iptables",
        "--conntrack-max-per-core=0",  # The limit belongs to the whole machine.
        "--oom-score-adj=0",
    ]


def _with_defaults(*components: control_plane.Component) -> dict[str, list[str]]:
    return {
        one.name: [word for word in one.command if not word.startswith(SIMULATION_FLAGS)]
        for one in components
    }
