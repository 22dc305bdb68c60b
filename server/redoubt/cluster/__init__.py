"""Cluster mode: a node that is compatible with Redis Cluster, with managed mode and atomic slot migration.

Start with `cluster.py`, which composes the parts. `message_handler.py` passes bus messages to them, and
`routing.py` checks each command. A sub-package imports only from the sub-packages below it:

    commands    CLUSTER and REDOUBT command handlers
    migration   atomic slot migration
    managed     managed mode: the role after a restart, and switchovers
    failover    slot claims, elections and the write gate
    bus         links, gossip, failure detection and membership
    sentinel    the Sentinel protocol
    model       nodes, the slot map and nodes.conf
    wire        the binary format of the cluster bus
"""
