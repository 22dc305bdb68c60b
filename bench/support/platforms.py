"""Provide the Kubernetes platform, the object store and the options that benchmarks and campaigns share.

A run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from contextlib import ExitStack
from pathlib import Path

from bench.support.report import WRITE_HELP
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment, Platform
from devcluster.nodes.cluster import real_platform
from devcluster.realnode import Realnode
from testbed.archive_store import ArchiveStore
from testbed.s3 import CREDENTIALS, s3_server


def read_options(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Add --compiled and --write, and parse the command line."""
    parser.add_argument("--compiled", action="store_true", help="Run the compiled server in devcluster.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if options.compiled:
        os.environ["REDOUBT_COMPILED"] = "1"
    return options


def platform(resources: ExitStack, *, delivers_before_kill: bool = False) -> Platform:
    """Start a devcluster or use the real node, and install the operator.

    Set `delivers_before_kill` to require zero loss after a kill. See `DevclusterFaults`.
    """
    if directory := os.environ.get("REDOUBT_REALNODE"):
        node = real_platform(directory)
        node.restrict()
        Deployment(node).install_operator()
        return node
    state = resources.enter_context(tempfile.TemporaryDirectory())
    cluster = resources.enter_context(DevCluster(nodes=4, state=state))
    cluster.faults.delivers_before_kill = delivers_before_kill
    Deployment(cluster).install_operator()
    return cluster


def archive_store(resources: ExitStack, installed: Platform) -> ArchiveStore:
    """Start an S3 server that the Pods can reach. The Pods of a real node have their own loopback."""
    directory = Path(resources.enter_context(tempfile.TemporaryDirectory()), "s3")
    host = installed.address if isinstance(installed, Realnode) else "127.0.0.1"
    return ArchiveStore(resources.enter_context(s3_server(directory, "backups", host=host)), CREDENTIALS)
