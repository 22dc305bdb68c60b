"""The command line: `python -m devcluster up|down|status|kill|freeze|thaw|lose-node|restore-node|...`.

Each subcommand calls one method of `DevCluster`. `--state` selects one of several clusters. A refused request
prints one line to standard error and exits with 1.
"""

from __future__ import annotations

import argparse
import os
import sys
from typing import Any

from devcluster import commits, toolchain
from devcluster.cluster import DevCluster
from devcluster.fault_commands import add_node_faults, inject_node_fault
from devcluster.faults import FaultLacking
from devcluster.state import MODE_VARIABLE, Mode, Settings


def main(arguments: list[str] | None = None) -> int:
    """Run one subcommand and return its exit status."""
    chosen = _parser().parse_args(arguments)
    mode = getattr(chosen, "mode", Mode.PERMISSIVE)
    cluster = DevCluster(nodes=getattr(chosen, "nodes", 4), state=chosen.state, mode=mode)
    try:
        return int(chosen.run(cluster, chosen) or 0)
    except (RuntimeError, FaultLacking) as refused:
        print(f"devcluster: {refused}", file=sys.stderr)
    except FileNotFoundError as missing:
        if missing.filename != str(cluster.state.settings):
            raise
        hint = "Run `python -m devcluster up`."
        print(f"devcluster: no cluster exists in {cluster.state.root}. {hint}", file=sys.stderr)
    return 1


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="devcluster", description="Run a local Kubernetes cluster for development and tests."
    )
    parser.add_argument("--state", help="State directory. Default: $REDOUBT_DEVCLUSTER or the cache.")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(name: str, run: Any, about: str) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=about, description=about)
        added.set_defaults(run=run)
        return added

    up = command("up", _up, "Start the cluster unless it is running. Downloads Kubernetes if needed.")
    up.add_argument(
        "--nodes",
        type=int,
        default=4,
        choices=range(1, 33),
        metavar="N",
        help="Number of nodes, 1 to 32. Default: 4.",
    )
    about = f"Kind of cluster to imitate. Default: ${MODE_VARIABLE} or permissive."
    default = os.environ.get(MODE_VARIABLE) or Mode.PERMISSIVE
    up.add_argument("--mode", type=Mode, choices=list(Mode), default=default, help=about)
    down = command("down", _down, "Stop the cluster and delete its data.")
    down.add_argument("--keep", action="store_true", help="Keep etcd data and volumes for the next start.")
    command("status", _status, "Show nodes, Pods and their processes.")
    command("kubeconfig", _kubeconfig, "Print the path of the admin kubeconfig.")
    build = command("build", _build, "Download or build the control plane, Helm or an older Redoubt commit.")
    about = "kubernetes, helm or a commit hash. Default: kubernetes."
    build.add_argument("what", metavar="TARGET", nargs="?", default="kubernetes", help=about)
    logs = command("logs", _logs, "Print the log of a cluster component. Use kubectl logs for Pods.")
    logs.add_argument(
        "component",
        nargs="?",
        default="supervisor",
        help="Component, such as etcd or kubelet. Default: supervisor.",
    )
    for name, about in (
        ("kill", "Kill a container with SIGKILL."),
        ("freeze", "Freeze a Pod's processes with SIGSTOP."),
        ("thaw", "Resume a frozen Pod with SIGCONT."),
        ("isolate", "Partition a Pod from all other Pods. Requires root and nft."),
        ("fill-disk", "Fill a Pod's volume of the StorageClass devcluster-sized. Requires root."),
        ("damage-files", "Write 64 zero bytes into a Pod's AOF and RDB file. Follow with kill."),
    ):
        fault = command(name, _fault, about)
        fault.add_argument("pod", help="Name of the Pod.")
        fault.add_argument("-n", "--namespace", default="default", help="Namespace of the Pod.")
        if name == "kill":
            fault.add_argument("-c", "--container", default="", help="Container to kill. Default: the first.")
        fault.set_defaults(fault=name)
    command("heal-network", _heal, "Remove all network partitions and bandwidth limits.")
    command("free-disks", _free_disks, "Undo fill-disk for all Pods.")
    slow = command("slow-api", _slow_api, "Delay each API write of the operator and of other Pods.")
    about = "Delay of each write, up to 30. Default: 2.5."
    slow.add_argument("seconds", type=float, nargs="?", default=2.5, help=about)
    command("heal-api", _heal_api, "Undo slow-api.")
    lag = command("lag-services", _lag_services, "Apply the changes of Services only periodically.")
    lag.add_argument("seconds", type=float, help="Sync period, such as 10 for GKE. 0 ends the lag.")
    add_node_faults(lambda name, about: command(name, _node_fault, about))
    return parser


def _up(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    cluster.up()
    if (running := cluster.settings.nodes) != chosen.nodes:
        print(
            f"The cluster already runs with {running} nodes. Run `down` first to resize it.", file=sys.stderr
        )
    if (mode := cluster.settings.mode) != chosen.mode:
        print(f"The cluster already has the mode {mode}. Run `down` first to change it.", file=sys.stderr)
    print(cluster.shell_line)


def _down(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    cluster.down(keep=chosen.keep)


def _kubeconfig(cluster: DevCluster, _: argparse.Namespace) -> None:
    assert cluster.settings
    print(cluster.kubeconfig)


def _build(_: DevCluster, chosen: argparse.Namespace) -> None:
    if chosen.what == "helm":
        print(toolchain.helm())
    elif chosen.what == "kubernetes":
        print("\n".join(f"{name}: {path}" for name, path in toolchain.binaries().items()))
    else:
        print(commits.build(chosen.what))


def _logs(cluster: DevCluster, chosen: argparse.Namespace) -> int:
    path = cluster.state.logs / f"{chosen.component}.log"
    if not path.exists():
        known = sorted(each.stem for each in cluster.state.logs.glob("*.log"))
        raise RuntimeError(f"{chosen.component!r} has no log. Available logs: {', '.join(known) or 'none'}")
    sys.stdout.write(path.read_text(errors="replace"))
    return 0


def _fault(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    more = {"container": chosen.container} if chosen.fault == "kill" else {}
    getattr(cluster.faults, chosen.fault.replace("-", "_"))(chosen.pod, chosen.namespace, **more)


def _node_fault(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    inject_node_fault(cluster.faults, chosen)


def _heal(cluster: DevCluster, _: argparse.Namespace) -> None:
    cluster.faults.heal_network()


def _free_disks(cluster: DevCluster, _: argparse.Namespace) -> None:
    cluster.faults.free_disks()


def _slow_api(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    cluster.faults.slow_api(chosen.seconds)


def _lag_services(cluster: DevCluster, chosen: argparse.Namespace) -> None:
    cluster.faults.lag_services(chosen.seconds)


def _heal_api(cluster: DevCluster, _: argparse.Namespace) -> None:
    cluster.faults.heal_api()


def _status(cluster: DevCluster, _: argparse.Namespace) -> int:
    if not cluster.is_running:
        print(f"not running ({cluster.state.root})")
        return 1
    settings = Settings.load(cluster.state)
    print(f"running: {settings.api_url}, state in {cluster.state.root}")
    seen = cluster.ask_kubelet("/status")
    for node in seen["nodes"]:
        print(f"\n{node['name']}  {node['address']}  {node['state']}  {node['zone']}")
        for pod in node["pods"]:
            containers = ", ".join(
                f"{c['name']} {c['state']} (process {c['pid']})" for c in pod["containers"]
            )
            print(f"  {pod['namespace']}/{pod['name']}  {pod['address']}  {containers}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
