"""Compare the acknowledged commands of each client with the data and with a subscriber's messages.

A library hides its retries from the application, so only the data shows that a write ran twice.
"""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from dataclasses import replace
from typing import Any

from campaigns.client_matrix.application import KEYS, PUBLISHER, Outcome
from devcluster.deployment import Deployment
from devcluster.workloads.subscriber import Subscriber


def stored_tokens(deployment: Deployment, topology: str) -> Counter[str]:
    """Count how often each token was appended."""
    client: Any
    if topology == "Cluster":
        client = deployment.cluster_client()
    else:
        client = deployment.client(deployment.master_of(0)["status"]["podIP"])
    with closing(client):
        text = b"".join(client.get(key) or b"" for key in KEYS).decode()
    return Counter(f"{one};" for one in text.split(";"))


def audited(outcome: Outcome, stored: Counter[str], subscriber: Subscriber) -> Outcome:
    """Return an outcome with its counts."""
    sent = outcome.acknowledged
    if outcome.cell.pace == PUBLISHER:
        return replace(outcome, due_messages=len(subscriber.due(sent)), lost_messages=subscriber.lost(sent))
    repeated = tuple(one for one in sent if stored[one.text] > 1)
    return replace(outcome, repeated=repeated, lost_writes=sum(not stored[one.text] for one in sent))
