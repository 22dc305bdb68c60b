"""`--cluster backup`: save an RDB file of each master, and describe the cluster in nodes.json.

Each master sends a snapshot in reply to SYNC. A file gets its final name only when it is complete. File names
and JSON fields match redis-cli.
"""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from redoubt.cli.cluster.check import check
from redoubt.cli.cluster.view import Cluster
from redoubt.toolkit import sync
from redoubt.toolkit.nodes import ClusterError, Node, ranges

# A master waits some seconds for more replicas before a sync. Parallel requests overlap those waits, so the
# snapshots have nearly the same time.
MASTERS_AT_ONCE: Final = 16


def backup(cluster: Cluster, directory: str) -> int:
    """Write the files and return the exit code. Raises ClusterError."""
    errors = check(cluster)
    target = Path(directory)
    try:
        with ThreadPoolExecutor(MASTERS_AT_ONCE) as pool:
            jobs = [pool.submit(save, node, target) for node in cluster.masters]
        for job in jobs:
            job.result()
        print(f"Saving cluster configuration to: {target / 'nodes.json'}")
        description = [describe_node(cluster, node, len(errors)) for node in cluster.nodes]
        (target / "nodes.json").write_text(json.dumps(description, indent=2) + "\n", encoding="utf-8")
    except OSError as error:
        raise ClusterError(f"[ERR] Failed to back cluster!\n{error}") from None
    if errors:
        print(
            "*** Cluster seems to have some problems, please be aware of it if you're going to restore this "
            "backup."
        )
    print(f"[OK] Backup created into: {directory}")
    return 0


def describe_node(cluster: Cluster, node: Node, errors: int) -> dict[str, Any]:
    """Return a node's entry in nodes.json."""
    found: dict[str, Any] = {
        "name": node.id,
        "host": node.client.host,
        "port": node.client.port,
        "replicate": node.master_id or None,
        "slots": [list(both) for both in ranges(node.slots)],
        "slots_count": len(node.slots),
        "flags": ",".join(node.flags),
        "current_epoch": int(_field(node, "cluster_current_epoch")),
    }
    if errors:
        found["cluster_errors"] = errors
    if node.migrating:
        found["migrating"] = {str(slot): other for slot, other in node.migrating.items()}
    if node.importing:
        found["importing"] = {str(slot): other for slot, other in node.importing.items()}
    return found


def _field(node: Node, name: str) -> str:
    """Return a field of CLUSTER INFO."""
    lines = node.text("CLUSTER", "INFO").splitlines()
    return next(line.partition(":")[2] for line in lines if line.startswith(f"{name}:"))


def save(node: Node, directory: Path) -> None:
    """Write the RDB file of one master. Raises ClusterError and OSError."""
    print(f">>> Node {node.address} -> Saving RDB...")
    path = directory / f"redis-node-{node.client.host}-{node.client.port}-{node.id}.rdb"
    # Accept a diskless snapshot of unknown size, and decline the replication stream.
    for words in (("capa", "eof"), ("rdb-only", "1")):
        node.execute("REPLCONF", *words)
    draft = path.with_suffix(f".{os.getpid()}.part")
    try:
        with draft.open("wb") as file:
            for data in sync.payload(node.client, sync.begin(node.client)):
                file.write(data)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
        node.client.close()  # SYNC turned the connection into a replication link.
