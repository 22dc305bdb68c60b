"""Holds the current TLS contexts, and reloads them when the configuration or the files change.

A reload happens on CONFIG SET of a `tls-*` directive, on SIGHUP, and when the check every
`tls-auto-reload-interval` seconds finds a changed file. Certificates are renewed under the same file names,
and a server that kept the old certificate would fail when it expires.

A reload affects only new connections. If the new files are unusable, the old contexts stay in use. The server
never falls back to plaintext. Sources: Redis's tlsConfigure and Valkey's tls-auto-reload-interval.
"""

from __future__ import annotations

import logging
import os
import ssl
from typing import TYPE_CHECKING, Final

from redoubt.cluster.model.ports import dials_tls
from redoubt.runtime.tls.context import TlsError, client_context, server_context, site_context
from redoubt.runtime.tls.pem import fingerprint
from redoubt.runtime.tls.site_trust import admit_sites

if TYPE_CHECKING:
    import asyncio

    from redoubt.config.config import Config

log = logging.getLogger("redoubt")

FILES: Final = (
    "tls-cert-file", "tls-key-file", "tls-client-cert-file", "tls-client-key-file", "tls-ca-cert-file",
    "tls-ca-cert-dir", "tls-dh-params-file", "site-ca-cert-file",
)  # fmt: skip
DIRECTIVES: Final = (
    "tls-port", "tls-replication", "tls-cluster", *FILES, "tls-key-file-pass", "tls-client-key-file-pass",
    "metrics-tls", "metrics-tls-auth-clients",
    "tls-auth-clients", "tls-auth-clients-user", "tls-protocols", "tls-ciphers",
    "tls-ciphersuites", "tls-prefer-server-ciphers", "tls-session-caching", "tls-session-cache-size",
    "tls-session-cache-timeout", "tls-partial-chain", "site-ca-cert",
)  # fmt: skip
# The path, inode, size and modification time of each file.
FileStats = list[tuple[str, int, int, int]]


class Credentials:
    """The TLS contexts that new connections use."""

    def __init__(self, config: Config, loop: asyncio.AbstractEventLoop) -> None:
        self.config = config
        self.loop = loop
        self.for_clients: ssl.SSLContext | None = None
        self.for_nodes: ssl.SSLContext | None = None  # always requires a client certificate
        self.for_outgoing: ssl.SSLContext | None = None
        self.for_sites: ssl.SSLContext | None = None
        self.for_metrics: ssl.SSLContext | None = None
        self.fingerprint = ""  # of the certificate that clients see
        self.file_stats: FileStats = []
        self.timer: asyncio.TimerHandle | None = None

    def begin(self) -> None:
        """Load the contexts if TLS is enabled, and follow later changes. Raise TlsError on failure."""
        self.renew()
        for name in DIRECTIVES:
            self.config.on_change(name, self.follow)
        self.config.on_change("port", self.follow_port)
        self.config.on_change("tls-auto-reload-interval", self.schedule_check)
        self.schedule_check()

    def renew(self) -> None:
        """Rebuild the contexts. On failure, raise TlsError and keep the current contexts."""
        config = self.config
        file_stats = self.stat_files()  # before reading, so that the next check finds a concurrent change
        loaded = fingerprint(config.tls_cert_file) if config.tls_port else ""
        for_sites = site_context(config) if config.has_site_tls() else None
        if self.is_wanted():
            if config.cluster_enabled:
                check_ports(config)
            for_outgoing, warnings = client_context(config)
            # Keep the contexts that are no longer configured. An accepted connection may still need them.
            for_clients, for_nodes, for_metrics = self.for_clients, self.for_nodes, self.for_metrics
            if config.tls_port:
                for_clients, found = server_context(config, config.tls_auth_clients)
                # OpenSSL reads a CA directory on demand, so this site's own CAs would be unknown.
                if for_sites is not None and not config.tls_ca_cert_dir:
                    admit_sites(for_clients, for_sites)
                warnings += found
            if config.tls_cluster != "no":
                for_nodes, found = server_context(config, "yes")
                warnings += found
            if self.serves_metrics():
                verification = "yes" if config.metrics_tls_auth_clients else "no"
                for_metrics, found = server_context(config, verification)
                warnings += found
            self.for_clients, self.for_nodes, self.for_metrics = for_clients, for_nodes, for_metrics
            self.for_outgoing = for_outgoing
            for text in dict.fromkeys([*warnings, *conflicting_directives(config)]):
                log.warning("TLS: %s", text)
        self.for_sites = for_sites
        self.fingerprint = loaded
        self.file_stats = file_stats

    def is_wanted(self) -> bool:
        """Return whether any connection within this site uses TLS."""
        config = self.config
        serves = bool(config.tls_port) or self.serves_metrics()
        return serves or config.tls_replication or config.tls_cluster != "no"

    def has_files(self) -> bool:
        """Return whether any context is built from files."""
        return self.is_wanted() or self.config.has_site_tls()

    def serves_metrics(self) -> bool:
        """Return whether the metrics port accepts TLS."""
        return bool(self.config.metrics_port) and self.config.metrics_tls != "no"

    def follow(self) -> str:
        """Apply a CONFIG SET. Return the error text, or an empty string."""
        try:
            self.renew()
        except TlsError as error:
            return f"Unable to update TLS configuration: {error}"
        return ""

    def follow_port(self) -> str:
        """Validate a new plaintext port. Return the error text, or an empty string."""
        try:
            if self.is_wanted() and self.config.cluster_enabled:
                check_ports(self.config)
        except TlsError as error:
            return f"Unable to update TLS configuration: {error}"
        return ""

    def stat_files(self) -> FileStats:
        found = []
        for name in FILES:
            path = self.config.show(name)
            try:
                seen = os.stat(path) if path else None
            except OSError:
                seen = None  # missing or being replaced: the next check decides
            if seen is not None:
                found.append((path, seen.st_ino, seen.st_size, seen.st_mtime_ns))
        return found

    def schedule_check(self) -> str:
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None
        interval_s = self.config.tls_auto_reload_interval
        if interval_s:
            self.timer = self.loop.call_later(interval_s, self.check_files)
        return ""

    def check_files(self) -> None:
        """Reload if any file has changed, and schedule the next check."""
        if self.has_files() and self.stat_files() != self.file_stats:
            self.reload()
        self.schedule_check()

    def reload(self) -> None:
        """Reload the files and log the outcome."""
        if not self.has_files():
            return
        file_stats = self.stat_files()
        try:
            self.renew()
            log.info("Reloaded the TLS certificates")
        except TlsError as error:
            self.file_stats = file_stats  # log once, and retry after the next change
            log.warning("TLS reload failed, the current certificates stay in use: %s", error)


def check_ports(config: Config) -> None:
    """Raise TlsError if a cluster node has no port to advertise to other nodes."""
    if dials_tls(config) and not config.tls_port:
        raise TlsError(f"tls-cluster {config.tls_cluster} requires a tls-port to advertise to other nodes")
    if not dials_tls(config) and not config.port:
        raise TlsError(
            "port 0 in cluster mode requires tls-cluster yes or prefer, because the node must advertise a "
            "port"
        )


def conflicting_directives(config: Config) -> list[str]:
    """Return warnings about directives that others make ineffective. Redis also accepts these
    combinations.
    """
    found = []
    if config.tls_auth_clients_user != "off" and config.tls_auth_clients == "no":
        found.append("tls-auth-clients-user has no effect while tls-auth-clients is no")
    if config.cluster_enabled and not config.port and not config.tls_replication:
        found.append(
            "replicas cannot connect to a node with port 0 while tls-replication is no. Set tls-replication "
            "yes"
        )
    return found
