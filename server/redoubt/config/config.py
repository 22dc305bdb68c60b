"""The current value of every directive, and atomic changes to those values.

`Config` has one attribute per directive, with underscores instead of dashes. The class body holds the types
and defaults. A default must be a literal or a constant, because mypyc accepts no expression there.
`DIRECTIVES` holds the syntax, mutability and help text of each directive.

A component that must react to a change registers with `Config.on_change`. If the component rejects the
change, `Config.assign` restores all previous values. The process supplies `read_text` for reading files, so
this module does no I/O.

Directives that Redis also has follow redis.conf 7.2.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.config.directives.directive import Directive
from redoubt.config.directives.table import DIRECTIVES
from redoubt.config.kinds import OutputLimit
from redoubt.config.user_limits import merged_limits
from redoubt.version import REDIS_VERSION

__all__ = ["DIRECTIVES", "SECRET_FILES", "Config", "ConfigError", "Directive"]

# The Redis default: all IPv4 addresses, and all IPv6 addresses if IPv6 is available.
BIND: Final = ["*", "-::*"]
# The Redis default: 1 change in an hour, 100 changes in 5 minutes, or 10,000 changes in a minute.
SAVE_POINTS: Final = [(3600, 1), (300, 100), (60, 10000)]
PERCENTILES: Final = [50.0, 99.0, 99.9]
OOM_SCORES: Final = [0, 200, 800]  # The Redis defaults for a master, a replica and a save child.
NO_WORDS: Final[list[str]] = []
AUDITED_EVENTS: Final[list[str]] = ["login", "failed-login", "denial", "admin"]
# By default, the EndpointSlice controller and kube-proxy can each delay a change of a Service by a second.
SERVICE_DELAY_MS: Final = 2_000
BULK_BYTES_DEFAULT: Final = 536_870_912
NO_HOSTS: Final[dict[str, tuple[str, str]]] = {}
NO_ADDRESSES: Final[dict[str, tuple[str, int]]] = {}
NO_USER_LIMITS: Final[dict[str, dict[str, int]]] = {}
NO_SITES: Final[list[tuple[str, str, int]]] = []
# The Redis defaults. Only replicas and subscribers have a limit.
OUTPUT_LIMITS: Final = {
    "normal": OutputLimit(0, 0, 0),
    "replica": OutputLimit(256 << 20, 64 << 20, 60),
    "pubsub": OutputLimit(32 << 20, 8 << 20, 60),
}
# The Redis minimum. A smaller limit would disconnect every client.
CLIENTS_LIMIT_BYTES_MIN: Final = 128 * 1024
# Maps each password file directive to the directive that the file's content sets.
SECRET_FILES: Final = {
    "requirepass-file": "requirepass",
    "masterauth-file": "masterauth",
    "site-password-file": "site-password",
}


class ConfigError(Exception):
    """The directive `name` cannot be set."""

    def __init__(self, name: str, text: str) -> None:
        super().__init__(text)
        self.name = name
        self.text = text


def _no_files(path: str) -> str:
    raise OSError(f"no file can be read here: {path}")


def _no_matches(pattern: str) -> list[str]:
    return []


def is_blank(text: str) -> bool:
    """Return whether a file holds only whitespace, byte order marks and the NUL bytes that a crash leaves."""
    return not text.replace("\ufeff", "").replace("\0", "").strip()


class Config:
    """The current configuration. Each class attribute is one directive."""

    # Network
    port: int = 6379
    bind: list[str] = BIND
    bind_source_addr: str = ""
    protected_mode: bool = True
    tcp_backlog: int = 511
    tcp_keepalive: int = 300
    timeout: int = 0
    unixsocket: str = ""
    unixsocketperm: int = 0
    maxclients: int = 10000
    maxclients_reserved: int = 0
    priority_preemptive_poll_interval_us: int = 2000
    priority_subnets: tuple[str, ...] = ()
    metrics_port: int = 0
    availability_zone: str = ""
    unixsocketgroup: str = ""
    socket_mark_id: int = 0
    max_new_connections_per_cycle: int = 10
    mptcp: bool = False
    repl_mptcp: bool = False
    rdma_port: int = 0
    rdma_bind: list[str] = NO_WORDS
    rdma_rx_size: int = 1_048_576
    rdma_completion_vector: int = -1
    proto_max_bulk_len: int = BULK_BYTES_DEFAULT
    client_query_buffer_limit: int = 1_073_741_824
    client_output_buffer_limit: dict[str, OutputLimit] = OUTPUT_LIMITS

    # General
    loglevel: str = "notice"
    logfile: str = ""
    databases: int = 16
    daemonize: str = "no"
    hz: int = 10
    shutdown_timeout: int = 10
    busy_reply_threshold: int = 5000
    enable_debug_command: str = "no"
    enable_protected_configs: str = "no"
    slowlog_log_slower_than: int = 10000
    notify_keyspace_events: str = ""
    tracking_table_max_keys: int = 1_000_000
    slowlog_max_len: int = 128
    slowlog_entry_max_argc: int = 32
    slowlog_entry_max_string_len: int = 128
    commandlog_request_larger_than: int = 1_048_576
    commandlog_reply_larger_than: int = 1_048_576
    commandlog_large_request_max_len: int = 128
    commandlog_large_reply_max_len: int = 128
    latency_monitor_threshold: int = 0
    latency_tracking: bool = True
    latency_tracking_info_percentiles: list[float] = PERCENTILES
    enable_module_command: str = "no"
    reported_redis_version: str = ""

    # Process
    supervised: str = "no"
    pidfile: str = ""
    set_proc_title: bool = True
    proc_title_template: str = "{title} {listen-addr} {server-mode}"
    oom_score_adj: str = "no"
    oom_score_adj_values: list[int] = OOM_SCORES
    syslog_enabled: bool = False
    syslog_ident: str = "redis"
    syslog_facility: str = "local0"
    io_threads: int = 1
    io_threads_do_reads: bool = False
    disable_thp: bool = True
    crash_log_enabled: bool = True
    crash_memcheck_enabled: bool = True
    server_cpulist: str = ""
    bio_cpulist: str = ""
    aof_rewrite_cpulist: str = ""
    bgsave_cpulist: str = ""
    locale_collate: str = ""
    hide_user_data_from_log: bool = False
    log_format: str = "legacy"
    log_timestamp_format: str = "legacy"
    shutdown_on_sigint: list[str] = NO_WORDS
    shutdown_on_sigterm: list[str] = NO_WORDS
    always_show_logo: bool = False

    # Security
    requirepass: str = ""
    requirepass_file: str = ""
    masterauth: str = ""
    masterauth_file: str = ""
    masteruser: str = ""
    user_limits: dict[str, dict[str, int]] = NO_USER_LIMITS
    aclfile: str = ""
    acl_pubsub_default: str = "resetchannels"
    acllog_max_len: int = 128
    audit_log: bool = False
    audit_log_events: list[str] = AUDITED_EVENTS
    audit_log_file: str = ""

    # Search
    search_indexing: bool = True
    search_save_indexes: bool = True
    search_timeout: int = 5000
    search_on_timeout: str = "fail"
    search_build_wait: int = 2000
    search_default_dialect: int = 1
    search_max_search_results: int = 1_000_000
    search_max_aggregate_results: int = 1 << 31
    search_min_prefix: int = 2
    search_max_prefix_expansions: int = 10_000
    search_cursor_max_idle: int = 300_000

    # TLS
    tls_port: int = 0
    tls_replication: bool = False
    tls_cluster: str = "no"
    metrics_tls: str = "no"
    metrics_tls_auth_clients: bool = False
    tls_cert_file: str = ""
    tls_key_file: str = ""
    tls_key_file_pass: str = ""
    tls_client_cert_file: str = ""
    tls_client_key_file: str = ""
    tls_client_key_file_pass: str = ""
    tls_dh_params_file: str = ""
    tls_ca_cert_file: str = ""
    tls_ca_cert_dir: str = ""
    tls_auth_clients: str = "yes"
    tls_protocols: str = ""
    tls_ciphers: str = ""
    tls_ciphersuites: str = ""
    tls_partial_chain: bool = True
    tls_prefer_server_ciphers: bool = False
    tls_session_caching: bool = True
    tls_session_cache_size: int = 20480
    tls_session_cache_timeout: int = 300
    max_new_tls_connections_per_cycle: int = 1
    tls_auth_clients_user: str = "off"
    tls_auto_reload_interval: int = 60
    cluster_announce_tls_port: int = 0
    cluster_announce_client_tls_port: int = 0

    # Memory
    maxmemory: int = 0
    maxmemory_policy: str = "noeviction"
    maxmemory_samples: int = 5
    maxmemory_eviction_tenacity: int = 10
    maxmemory_clients: int = 0
    maxmemory_container_percent: int = 0
    maxmemory_overcommit_percent: int = 0
    memory_limit: int = 0
    memory_limit_from_cgroup: bool = True
    replica_ignore_maxmemory: bool = True
    import_mode: bool = False
    active_expire_effort: int = 1
    lfu_log_factor: int = 10
    lfu_decay_time: int = 1
    hit_ratio_window: int = 300
    key_prefixes: tuple[str, ...] = ()
    lua_memory_limit: int = 268_435_456
    huge_pages: bool = True

    # Compatibility
    lazyfree_lazy_eviction: bool = False
    lazyfree_lazy_expire: bool = False
    lazyfree_lazy_server_del: bool = False
    lazyfree_lazy_user_del: bool = False
    lazyfree_lazy_user_flush: bool = False
    replica_lazy_flush: bool = False
    activerehashing: bool = True
    dynamic_hz: bool = True
    activedefrag: bool = False
    active_defrag_ignore_bytes: int = 104_857_600
    active_defrag_threshold_lower: int = 10
    active_defrag_threshold_upper: int = 100
    active_defrag_cycle_min: int = 1
    active_defrag_cycle_max: int = 25
    active_defrag_max_scan_fields: int = 1000
    jemalloc_bg_thread: bool = True
    aof_disable_auto_gc: bool = False
    repl_diskless_load: str = "disabled"
    replica_ignore_disk_write_errors: bool = False
    propagation_error_behavior: str = "ignore"
    ignore_warnings: str = ""
    hash_seed: str = ""
    active_defrag_cycle_us: int = 500
    prefetch_batch_max_size: int = 16
    extended_redis_compatibility: bool = False
    rdb_version_check: str = "strict"
    dual_channel_replication_enabled: bool = False
    replica_full_sync_buffer_limit: int = 0
    cluster_compatibility_sample_ratio: int = 0
    lookahead: int = 16
    key_memory_histograms: bool = False
    aof_load_corrupt_tail_max_size: int = 0
    cluster_slot_migration_handoff_max_lag_bytes: int = 1_048_576
    cluster_slot_migration_write_pause_timeout: int = 10000
    array_slice_size: int = 4096
    array_sparse_kmax: int = 10
    array_sparse_kmin: int = 5
    vset_force_single_threaded_execution: bool = False

    # Encodings
    value_compression: str = "no"
    value_compression_min_bytes: int = 1024
    hash_max_listpack_entries: int = 512
    hash_max_listpack_value: int = 64
    set_max_intset_entries: int = 512
    set_max_listpack_entries: int = 128
    set_max_listpack_value: int = 64
    list_max_listpack_size: int = -2
    list_compress_depth: int = 0
    zset_max_listpack_entries: int = 128
    zset_max_listpack_value: int = 64
    hll_sparse_max_bytes: int = 3000
    stream_node_max_bytes: int = 4096
    stream_node_max_entries: int = 100
    stream_idmp_duration: int = 100
    stream_idmp_maxsize: int = 100

    # Persistence
    dir: str = "."
    dbfilename: str = "dump.rdb"
    save: list[tuple[int, int]] = SAVE_POINTS
    rdbcompression: bool = True
    rdbchecksum: bool = True
    rdb_format: str = "auto"
    stop_writes_on_bgsave_error: bool = True
    sanitize_dump_payload: str = "clients"
    snapshot_mode: str = "forkless"
    rdb_save_incremental_fsync: bool = True
    rdb_del_sync_files: bool = False
    appendonly: str = "no"
    appendfilename: str = "appendonly.aof"
    appenddirname: str = "appendonlydir"
    appendfsync: str = "everysec"
    no_appendfsync_on_rewrite: bool = False
    auto_aof_rewrite_percentage: int = 100
    auto_aof_rewrite_min_size: int = 67_108_864
    aof_load_truncated: bool = True
    aof_use_rdb_preamble: bool = True
    aof_timestamp_enabled: bool = False
    aof_rewrite_incremental_fsync: bool = True

    # Replication
    replicaof: tuple[str, int] = ("", 0)
    replica_serve_stale_data: bool = True
    replicas_have_modules: bool = False
    replica_read_only: bool = True
    replica_priority: int = 100
    replica_announced: bool = True
    replica_announce_ip: str = ""
    replica_announce_port: int = 0
    repl_backlog_size: int = 1_048_576
    repl_backlog_ttl: int = 3600
    repl_diskless_sync: bool = True
    repl_diskless_sync_delay: int = 5
    repl_diskless_sync_max_replicas: int = 0
    repl_ping_replica_period: int = 10
    repl_timeout: int = 60
    repl_disable_tcp_nodelay: bool = False
    min_replicas_to_write: int = 0
    min_replicas_max_lag: int = 10
    synchronous_replicas: int = 0
    synchronous_when_unavailable: str = "block"
    synchronous_fsync: bool = False
    synchronous_timeout: int = 10_000
    synchronous_buffer_limit: int = 67_108_864
    diverged_size_max: int = 1_099_511_627_776

    # Sites
    site_name: str = ""
    site_primary: str = ""
    site_members: list[tuple[str, str, int]] = NO_SITES
    site_shard: int = -1
    site_user: str = ""
    site_password: str = ""
    site_password_file: str = ""
    site_ca_cert_file: str = ""
    site_ca_cert: str = ""
    site_compression: bool = False
    site_redirect: bool = False

    # Cluster
    cluster_enabled: bool = False
    cluster_protocol: bool = True
    cluster_hidden: bool = False
    cluster_port: int = 0
    cluster_config_file: str = "nodes.conf"
    cluster_node_timeout: int = 15000
    cluster_replica_validity_factor: int = 10
    cluster_replica_no_failover: bool = False
    cluster_migration_barrier: int = 1
    cluster_allow_replica_migration: bool = True
    cluster_require_full_coverage: bool = True
    cluster_allow_reads_when_down: bool = False
    cluster_allow_pubsubshard_when_down: bool = True
    cluster_link_sendbuf_limit: int = 0
    cluster_announce_ip: str = ""
    cluster_announce_port: int = 0
    cluster_announce_bus_port: int = 0
    cluster_announce_hostname: str = ""
    cluster_announce_human_nodename: str = ""
    cluster_announce_client_ipv4: str = ""
    cluster_announce_client_ipv6: str = ""
    cluster_announce_client_port: int = 0
    cluster_databases: int = 1
    cluster_config_save_behavior: str = "sync"
    cluster_blacklist_ttl: int = 60
    cluster_manual_failover_timeout: int = 5000
    cluster_preferred_endpoint_type: str = "ip"
    cluster_refused_is_down: bool = True
    cluster_sick_master_switchover: bool = True
    cluster_slot_stats_enabled: bool = False
    cluster_slot_migration_max_write_pause_ms: int = 50
    cluster_slot_migration_log_max_len: int = 1000
    slot_migration_max_failover_repl_bytes: int = 65536
    await_role: bool = False
    external_port: int = 0
    external_addresses: dict[str, tuple[str, int]] = NO_ADDRESSES
    service_propagation_delay: int = SERVICE_DELAY_MS
    stable_addresses: dict[str, tuple[str, str]] = NO_HOSTS
    redirect_port: int = 0
    sentinel_port: int = 0
    sentinel_master_name: str = "mymaster"

    def __init__(
        self,
        read_text: Callable[[str], str] = _no_files,
        find_files: Callable[[str], list[str]] = _no_matches,
    ) -> None:
        self.read_text = read_text
        self.find_files = find_files  # Expands a glob pattern to sorted paths.
        # Maps current command names to original names. Empty unless the file has a `rename-command` line.
        self.command_names: dict[str, str] = {}
        # The user name and rules of each `user` line.
        self.users: list[list[str]] = []
        self.file_path = ""  # Absolute path of the loaded file, for CONFIG REWRITE and INFO.
        self._listeners: list[tuple[str, Callable[[], str]]] = []
        # The directives that differ because of an application's CONFIG SET, each with its earlier value.
        self.client_changes: dict[str, str] = {}

    def dataset_bytes_max(self) -> int:
        """Return maxmemory with the overcommit of a restore, or 0 for no limit."""
        return self.maxmemory + self.maxmemory * self.maxmemory_overcommit_percent // 100

    def on_change(self, name: str, listener: Callable[[], str]) -> None:
        """Call `listener` after the directive changes. A non-empty result is an error and reverts the
        change.
        """
        assert name in DIRECTIVES, name
        self._listeners.append((name, listener))

    def show(self, name: str) -> str:
        """Return the value in CONFIG GET format. `name` may be an alias."""
        directive = DIRECTIVES[name]
        return directive.kind.render(getattr(self, directive.attribute))

    def assign(self, pairs: list[tuple[str, list[str]]], is_start: bool = False) -> None:
        """Set several directives atomically.

        Raise ConfigError for the first directive that is immutable at runtime, malformed or rejected by a
        listener. All values then stay unchanged.
        """
        values = [(DIRECTIVES[name], self._parse(name, words, is_start)) for name, words in pairs]
        values += self._secrets(values)
        before = [(directive, getattr(self, directive.attribute)) for directive, _ in values]
        for directive, value in values:
            setattr(self, directive.attribute, value)
        if is_start:
            return
        names = {directive.name for directive, _ in values}
        listeners = [(name, listener) for name, listener in self._listeners if name in names]
        for at, (name, listener) in enumerate(listeners):
            if text := listener():
                for directive, value in before:
                    setattr(self, directive.attribute, value)
                for _, undo in listeners[: at + 1]:
                    undo()
                raise ConfigError(name, text)

    @property
    def is_cluster_mode(self) -> bool:
        """Whether clients see Redis Cluster: hash slots and redirections.

        `cluster_enabled` alone only means that the node has a cluster bus, a node ID and an assigned role.
        """
        return self.cluster_enabled and self.cluster_protocol

    @property
    def extra_service_delay_ms(self) -> int:
        """The part of the delay of a Service for which the default timeouts leave no room."""
        return max(0, self.service_propagation_delay - SERVICE_DELAY_MS)

    @property
    def stored_bulk_len(self) -> int:
        """The longest string in a file or from a master.

        A lowered `proto-max-bulk-len` limits only clients, because earlier writes must still load. Some limit
        is needed, or a damaged length in an AOF would look like a truncated file.
        """
        return max(self.proto_max_bulk_len, BULK_BYTES_DEFAULT)

    @property
    def hides_cluster(self) -> bool:
        """Whether applications get the replies of a standalone Redis to cluster commands too."""
        return self.cluster_hidden and not self.cluster_protocol

    def has_site_tls(self) -> bool:
        """Return whether connections to other sites use TLS."""
        return bool(self.site_ca_cert_file or self.site_ca_cert)

    def reported_version(self) -> str:
        """Return the Redis version by which clients enable features."""
        return self.reported_redis_version or REDIS_VERSION

    def clients_limit_bytes(self) -> int:
        """Return maxmemory-clients in bytes, or 0 if there is no limit."""
        limit = self.maxmemory_clients
        if limit < 0:
            limit = self.maxmemory * -limit // 100
        return max(limit, CLIENTS_LIMIT_BYTES_MIN) if limit else 0

    def reload_secrets(self) -> None:
        """Reload the password files. If one is unreadable or empty, raise ConfigError and change nothing."""
        files = [(name, [self.show(name)]) for name in SECRET_FILES if self.show(name)]
        self.assign(files)

    def _parse(self, name: str, words: list[str], is_start: bool) -> Any:
        directive = DIRECTIVES[name]
        if not directive.is_mutable and not is_start:
            raise ConfigError(name, "can't set immutable config")
        try:
            value = directive.kind.parse(words)
        except ValueError as error:
            raise ConfigError(name, str(error)) from None
        if name == "client-output-buffer-limit":
            return {**self.client_output_buffer_limit, **value}
        if name == "user-limits":  # The lines of a file add up.
            return merged_limits(self.user_limits if is_start and value else {}, value)
        return value

    def _secrets(self, values: list[tuple[Directive, Any]]) -> list[tuple[Directive, Any]]:
        """Read the password files that are being set. A trailing line break is not part of the password."""
        found = []
        for directive, path in values:
            target = SECRET_FILES.get(directive.name)
            if target is None or not path:
                continue
            try:
                secret = self.read_text(path).rstrip("\r\n")
            except (OSError, UnicodeDecodeError) as error:
                raise ConfigError(directive.name, f"cannot read the file: {error}") from None
            if is_blank(secret):
                raise ConfigError(
                    directive.name, f"the file '{path}' is empty. Write the password to the file"
                )
            found.append((DIRECTIVES[target], secret))
        return found
