"""Find out why a server has closed a connection, which the closed connection itself does not tell.

`redoubt-backup` compares INFO from before and after the loss, and adds the result to its error message.
"""

from __future__ import annotations

from typing import Final

from redoubt.toolkit.connection import Client
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import TransferClient, info_fields

TIMEOUT_S: Final = 5.0
COUNTERS: Final = (
    "client_output_buffer_limit_disconnections",
    "client_query_buffer_limit_disconnections",
    "evicted_clients",
)
IDENTITY: Final = {
    "run_id": "has restarted",
    "role": "has changed its role",
    "master_replid": "has a new replid",
}

Fields = dict[str, str]


def server_state(client: Client) -> Fields:
    """Read INFO on a new connection to the client's server. Return {} if the server does not answer."""
    node = Node(TransferClient(client.options, client.host, client.port, TIMEOUT_S))
    try:
        return info_fields(node, "default")
    except ClusterError:
        return {}
    finally:
        node.client.close()


def describe_change(before: Fields, after: Fields) -> str:
    """Return a sentence about everything that may explain a disconnection between two `server_state`s."""
    if not after:
        return "The server does not answer any longer"
    for name, text in IDENTITY.items():
        if before.get(name, after.get(name)) != after.get(name):
            return f"The server {text}"
    counted = [name for name in COUNTERS if int(after.get(name, "0")) > int(before.get(name, "0"))]
    if counted:
        return f"The server is running, and has counted {' and '.join(counted)}"
    return "The server is running, and has disconnected no client because of a memory limit"
