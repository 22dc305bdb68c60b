"""Detect a job Pod that has lost its cluster, because every member has a new address.

bootstrap.py and archive.py then replace the Pod, which passes the current addresses.
"""

from collections.abc import Iterable

from redoubt_operator.plan.core.view import ClusterView


def names_no_member(addresses: Iterable[object], view: ClusterView) -> bool:
    """Return whether none of the HOST:PORT addresses that a Pod reports belongs to a current member."""
    known = {str(one).rpartition(":")[0].strip("[]") for one in addresses}
    return known.isdisjoint(one.pod.ip for one in view.servers)
