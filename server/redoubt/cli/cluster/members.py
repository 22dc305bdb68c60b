"""`--cluster add-node`, `del-node`, `call` and `set-timeout`: change membership, or address every node.

A new node must be empty. A new master receives the cluster's functions before it joins, so that no client
finds them missing. A node can leave only without slots, and its replicas first move to another master.

Source: the Redis documentation on scaling with Redis Cluster.
"""

from __future__ import annotations

import sys

from redoubt.cli.cluster.check import check
from redoubt.cli.cluster.create import meet, require_empty, wait_until_agreed, wait_until_joined
from redoubt.cli.cluster.view import Cluster, node_at, require_cluster_mode
from redoubt.cli.options import Options
from redoubt.cli.output import raw, render
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, Node


def add_node(options: Options, address: str, cluster: Cluster) -> int:
    """Add a node as an empty master or as a replica. Raises ClusterError."""
    flags = options.mode_options
    print(f">>> Adding node {address} to cluster {cluster.entry.address}")
    if check(cluster):
        return 1
    master: Node | None = None
    if "--cluster-slave" in flags:
        if id_ := flags.get("--cluster-master-id", ""):
            master = cluster.by_id(id_)
            if master is None or not master.is_master:
                raise ClusterError(f"[ERR] No such master ID {id_}")
        else:
            master = fewest_replicas(cluster)
            print(f"Automatically selected master {master.address}")
    node = node_at(options, address)
    require_cluster_mode(node)
    node.refresh()
    require_empty(node)
    if master is None:
        copy_functions(cluster.entry, node)
    print(f">>> Send CLUSTER MEET to node {node.address} to make it join the cluster.")
    meet(node, cluster.entry)
    cluster.nodes.append(node)
    wait_until_joined(cluster.nodes, len(cluster.nodes))
    wait_until_agreed(cluster)
    if master is not None:
        print(f">>> Configure node as replica of {master.address}.")
        node.execute_checked("CLUSTER", "REPLICATE", master.id)
    print("[OK] New node added correctly.")
    return 0


def fewest_replicas(cluster: Cluster, besides: Node | None = None) -> Node:
    """Return the slot-owning master with the fewest replicas. Raises ClusterError."""
    masters = [node for node in cluster.masters if node.slots and node is not besides]
    if not masters:
        raise ClusterError("[ERR] There is no other master with slots.")
    return min(masters, key=lambda node: len(cluster.replicas_of(node)))


def copy_functions(source: Node, target: Node) -> None:
    """Copy the cluster's function libraries to a new master. Raises ClusterError."""
    print(">>> Getting functions from cluster")
    dump = source.execute("FUNCTION", "DUMP")
    if isinstance(dump, ErrorReply):
        print(
            ">>> Failed retrieving Functions from the cluster, skip this step as Redis version do not "
            "support "
            f"function command (error = '{dump.text.decode(errors='replace')}')"
        )
        return
    print(f">>> Send FUNCTION LIST to {target.address} to verify there is no functions in it")
    if target.execute_checked("FUNCTION", "LIST"):
        raise ClusterError(
            ">>> New node already contains functions and can not be added to the cluster. Use FUNCTION "
            "FLUSH and "
            "try again."
        )
    print(f">>> Send FUNCTION RESTORE to {target.address}")
    target.execute_checked("FUNCTION", "RESTORE", dump)


def del_node(cluster: Cluster, id_: str) -> int:
    """Remove a node without slots from the cluster. Raises ClusterError."""
    print(f">>> Removing node {id_} from cluster {cluster.entry.address}")
    leaving = cluster.by_id(id_)
    if leaving is None:
        raise ClusterError(f"[ERR] No such node ID {id_}")
    if leaving.slots:
        raise ClusterError(f"[ERR] Node {leaving.address} is not empty! Reshard data away and try again.")
    print(">>> Sending CLUSTER FORGET messages to the cluster...")
    for node in cluster.nodes:
        if node is leaving:
            continue
        if node.master_id == leaving.id:
            master = fewest_replicas(cluster, besides=leaving)
            print(f">>> {node.address} as replica of {master.address}")
            node.execute_checked("CLUSTER", "REPLICATE", master.id)
        node.execute_checked("CLUSTER", "FORGET", leaving.id)
    print(">>> Sending CLUSTER RESET SOFT to the deleted node.")
    leaving.execute_checked("CLUSTER", "RESET", "SOFT")
    return 0


def call(options: Options, cluster: Cluster, words: list[str]) -> int:
    """Run a command on every node and print the replies."""
    print(f">>> Calling {' '.join(words)}")
    for node in cluster.nodes:
        is_left_out = "--cluster-only-replicas" if node.is_master else "--cluster-only-masters"
        if is_left_out in options.mode_options:
            continue
        try:
            reply = node.execute(*words)
            text = render(reply) if sys.stdout.isatty() else raw(reply).decode(errors="backslashreplace")
            print(f"{node.address}: {text}")
        except ClusterError:
            print(f"{node.address}: Failed!")
    return 0


def set_timeout(cluster: Cluster, timeout: str) -> int:
    """Set and persist cluster-node-timeout on every node, and print any refusals. Raises ClusterError."""
    if not timeout.isdigit() or int(timeout) < 100:
        raise ClusterError("Setting a node timeout of less than 100 milliseconds is a bad idea.")
    print(">>> Reconfiguring node timeout in every cluster node...")
    done = 0
    for node in cluster.nodes:
        replies = [
            node.execute("CONFIG", "SET", "cluster-node-timeout", timeout),
            node.execute("CONFIG", "REWRITE"),
        ]
        errors = [reply.text.decode(errors="replace") for reply in replies if isinstance(reply, ErrorReply)]
        if errors:
            print(f"ERR setting node-timeout for {node.address}: {errors[0]}")
        else:
            done += 1
            print(f"*** New timeout set for {node.address}")
    print(f">>> New node timeout set. {done} OK, {len(cluster.nodes) - done} ERR.")
    return 0
