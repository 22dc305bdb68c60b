"""`--cluster import`: move all keys of a standalone server into a cluster.

--cluster-copy keeps the keys on the source, and --cluster-replace overwrites existing keys. Source: the
redis-cli page of the Redis documentation.
"""

from __future__ import annotations

from dataclasses import replace
from getpass import getpass

from redoubt.cli.cluster.check import check
from redoubt.cli.cluster.slot_migration import parse_migrate_options
from redoubt.cli.cluster.view import Cluster, node_at
from redoubt.cli.options import Options
from redoubt.cli.progress import ProgressBar
from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, Node


def import_keys(options: Options, cluster: Cluster) -> int:
    """Move or copy the keys of database 0 and return the exit code. Raises ClusterError."""
    flags = options.mode_options
    if "--cluster-from" not in flags:
        raise ClusterError("[ERR] Option '--cluster-from' is required for subcommand 'import'.")
    password = (
        getpass("Please input import source node password: ") if "--cluster-from-askpass" in flags else ""
    )
    source_options = replace(
        options,
        user=flags.get("--cluster-from-user", ""),
        password=flags.get("--cluster-from-pass", password),
        logins=[],
    )
    try:
        source = node_at(source_options, flags["--cluster-from"])
    except ClusterError:
        raise ClusterError(
            "[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. 120.0.0.1:7000)."
        ) from None
    print(f">>> Importing data from {source.address} to cluster {cluster.entry.address}")
    if check(cluster):
        return 1
    if "cluster_enabled:1" in source.text("INFO", "cluster"):
        raise ClusterError("[ERR] The source node should not be a cluster node.")
    total = int(source.execute_checked("DBSIZE"))
    print(f"*** Importing {total} keys from DB 0")
    owners = {slot: node for node in cluster.masters for slot in node.slots}
    return 1 if _migrate_keys(options, source, owners, total) else 0


def _migrate_keys(options: Options, source: Node, owners: dict[int, Node], total: int) -> int:
    """Migrate each key to the master of its slot. Return the number of failures."""
    migrate_options = parse_migrate_options(options)
    words: list[str] = [
        word.upper() for word in ("copy", "replace") if f"--cluster-{word}" in options.mode_options
    ]
    failed = done = 0
    cursor: bytes | int = 0
    with ProgressBar("Importing keys", total) as bar:
        while True:
            cursor, keys = source.execute_checked("SCAN", cursor, "COUNT", 1000)
            for key in keys:
                target = owners[key_slot(key)].client
                destination = (target.host, target.port, key, 0, migrate_options.timeout_ms)
                reply = source.execute("MIGRATE", *destination, *words, *migrate_options.credentials)
                if isinstance(reply, ErrorReply):
                    failed += 1
                    name = key.decode(errors="backslashreplace")
                    bar.print_line(
                        f"Migrating {name} to {target.host}:{target.port}: "
                        f"{reply.text.decode(errors='replace')}"
                    )
            done += len(keys)
            bar.update(done)
            if cursor == b"0":
                return failed
