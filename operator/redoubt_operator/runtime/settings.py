"""The operator's process settings, read once from command-line arguments and the environment.

The desired state of a cluster is in `resource/spec.py`, not here.
"""

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version
from typing import Any, Final

from redoubt_operator.model.names import PORT_CONSOLE, PORT_OPERATOR
from redoubt_operator.resource.spec import DEFAULT_IMAGE

RESYNC_S: Final = 60.0  # Every cluster is reconciled at least this often.
RESYNC_JITTER: Final = 0.2  # Keeps clusters from resyncing at the same time.
WORKERS: Final = 8  # Concurrent reconciles, apart from those that wait for the state of the servers.


@dataclass(frozen=True, slots=True)
class LeaseTimes:
    """The timing of the leader election.

    The duration and the deadline are those of the Kubernetes controllers, which outlast the slow writes of a
    control plane upgrade. The retry period is half of theirs, because it bounds the handover at a shutdown.
    """

    duration_s: int = 15
    renew_deadline_s: float = 10.0
    retry_s: float = 1.0

    @property
    def request_timeout_s(self) -> float:
        """A request that hangs must leave time for another attempt before the renew deadline."""
        return self.renew_deadline_s / 2


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one operator process."""

    namespace: str = "redoubt-system"  # The namespace of the Lease.
    identity: str = "redoubt-operator"  # The Lease holder's identity. In Kubernetes, the Pod's name.
    watch_namespaces: tuple[str, ...] = ()  # Empty means all namespaces.
    watch_nodes: bool = True  # Needs the optional ClusterRole.
    http_port: int = PORT_OPERATOR  # /metrics, /livez, /readyz
    http_address: str = "0.0.0.0"
    console_port: int = PORT_CONSOLE  # 0 disables the console.
    console_address: str = "localhost"  # Reachable only with `kubectl port-forward`.
    workers: int = WORKERS
    log_level: str = "info"
    server_image: str = DEFAULT_IMAGE  # For clusters without spec.image.
    backup_image: str = ""  # Empty means the operator's own image.
    pull_secrets: tuple[str, ...] = ()  # For server Pods and job Pods, in each Pod's own namespace.
    kubeconfig: str | None = None  # None means the Pod's service account.
    lease: LeaseTimes = LeaseTimes()


def read_settings(arguments: Sequence[str], environment: Mapping[str, str]) -> Settings:
    """Read each setting from its option, else from its environment variable, else use the default.

    POD_NAMESPACE and POD_NAME come from the downward API. An invalid argument exits with a usage error.
    """
    parser = _parser(environment)
    options = parser.parse_args(list(arguments))
    lease = LeaseTimes(options.lease_duration, options.lease_renew_deadline, options.lease_retry_period)
    if not 0 < 2 * lease.retry_s <= lease.renew_deadline_s < lease.duration_s:
        parser.error(
            "--lease-retry-period must be positive and at most half of --lease-renew-deadline, "
            "which must be less than --lease-duration"
        )
    return Settings(
        namespace=options.namespace,
        identity=options.identity,
        watch_namespaces=_names(options.watch_namespaces),
        watch_nodes=options.watch_nodes == "yes",
        http_port=options.http_port,
        http_address=options.http_address,
        console_port=options.console_port,
        workers=options.workers,
        log_level=options.log_level,
        server_image=options.server_image or DEFAULT_IMAGE,
        backup_image=options.backup_image,
        pull_secrets=_names(options.image_pull_secrets),
        kubeconfig=environment.get("KUBECONFIG", "~/.kube/config") if options.dev else None,
        lease=lease,
    )


def _names(listed: str) -> tuple[str, ...]:
    return tuple(filter(None, map(str.strip, listed.split(","))))


def _parser(environment: Mapping[str, str]) -> argparse.ArgumentParser:
    """Build the parser. Each option's help names its default and its environment variable."""
    defaults = Settings()
    parser = argparse.ArgumentParser(
        prog="redoubt-operator",
        description="Run the Kubernetes operator that manages Redoubt clusters and their backups.",
        epilog="An option takes precedence over its environment variable.",
    )

    def option(flag: str, variable: str, default: object, text: str, shown: str = "", **more: Any) -> None:
        described = f"{text} Default: {shown or default}. Environment variable: {variable}."
        parser.add_argument(flag, default=environment.get(variable, default), help=described, **more)

    parser.add_argument("--version", action="version", version=f"redoubt-operator {version('redoubt')}")
    option("--namespace", "POD_NAMESPACE", defaults.namespace, "Namespace of the leader election Lease.")
    text = "Lease holder identity, unique for each process."
    option("--identity", "POD_NAME", defaults.identity, text, "hostname and process ID", metavar="NAME")
    text = "Comma-separated namespaces to watch."
    option("--watch-namespaces", "REDOUBT_WATCH_NAMESPACES", "", text, "all namespaces", metavar="LIST")
    text = "Watch Nodes to detect lost and cordoned nodes. Needs the ClusterRole redoubt-operator-nodes."
    option("--watch-nodes", "REDOUBT_WATCH_NODES", "yes", text, choices=("yes", "no"))
    text = "Server image for clusters without spec.image."
    option("--server-image", "REDOUBT_SERVER_IMAGE", defaults.server_image, text, metavar="IMAGE")
    text = "Image for backup and restore Pods."
    option("--backup-image", "REDOUBT_BACKUP_IMAGE", "", text, "the operator's image", metavar="IMAGE")
    text = (
        "Comma-separated pull Secrets for server Pods and job Pods. Create them in each cluster's namespace."
    )
    option("--image-pull-secrets", "REDOUBT_IMAGE_PULL_SECRETS", "", text, "none", metavar="LIST")
    text = "Port for /metrics, /livez and /readyz."
    option("--http-port", "REDOUBT_HTTP_PORT", defaults.http_port, text, type=int, metavar="PORT")
    text = "Bind address for the HTTP port."
    option("--http-address", "REDOUBT_HTTP_ADDRESS", defaults.http_address, text, metavar="ADDRESS")
    text = "Web console port on localhost. 0 disables the console."
    option("--console-port", "REDOUBT_CONSOLE_PORT", defaults.console_port, text, type=int, metavar="PORT")
    levels = ("debug", "info", "warning", "error")
    option("--log-level", "REDOUBT_LOG_LEVEL", defaults.log_level, "Minimum level to log.", choices=levels)
    lease, seconds = defaults.lease, partial(option, type=float, metavar="SECONDS")
    text = "Longest time from the last renewal to a takeover. A third applies while renewals are fast."
    seconds("--lease-duration", "REDOUBT_LEASE_DURATION", lease.duration_s, text, type=int)
    text = "Time after its last renewal at which the leader exits."
    seconds("--lease-renew-deadline", "REDOUBT_LEASE_RENEW_DEADLINE", lease.renew_deadline_s, text)
    text = "Interval at which the leader renews the Lease. A standby reads it twice as often."
    seconds("--lease-retry-period", "REDOUBT_LEASE_RETRY_PERIOD", lease.retry_s, text)
    text = "Maximum number of concurrent reconciles. Default: %(default)s."
    parser.add_argument("--workers", type=int, default=defaults.workers, metavar="N", help=text)
    text = "Run outside Kubernetes, with $KUBECONFIG or ~/.kube/config."
    parser.add_argument("--dev", action="store_true", help=text)
    return parser
