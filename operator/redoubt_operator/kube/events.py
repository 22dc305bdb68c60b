"""Read Kubernetes Events about a cluster and its Pods.

Kubernetes keeps Events for an hour by default, even for deleted objects, so a cluster's Pods are matched by
name. A repeated Event has the time of its last occurrence. Messages are returned unfiltered, and may contain
control characters.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import EVENTS, Json, selector_of
from redoubt_operator.model.names import KIND
from redoubt_operator.model.timestamps import seconds


@dataclass(frozen=True, slots=True)
class ClusterEvent:
    """The fields of an Event that the console and the kubectl plugin show."""

    at_s: float
    kind: str  # Normal or Warning
    reason: str
    object_name: str  # The cluster or one of its Pods.
    message: str
    count: int
    uid: str

    @property
    def text(self) -> str:
        """The message, with the count if the Event repeated."""
        return f"{self.message} ({self.count} times)" if self.count > 1 else self.message


async def list_events(kube: Kube, namespace: str, cluster: str) -> list[ClusterEvent]:
    """Return the Events about a cluster and its pods, oldest first. Raises ApiError."""
    pods = re.compile(rf"{re.escape(cluster)}-\d+-\d+")  # Must match names.pod_name.
    of_cluster = await _list(kube, namespace, {"involvedObject.kind": KIND, "involvedObject.name": cluster})
    of_pods = [
        one
        for one in await _list(kube, namespace, {"involvedObject.kind": "Pod"})
        if pods.fullmatch(str(one["involvedObject"].get("name")))
    ]
    return sorted((_read(one) for one in (*of_cluster, *of_pods)), key=lambda one: (one.at_s, one.uid))


async def latest_warning(kube: Kube, namespace: str, uid: str) -> str:
    """Return the newest warning about an object, preferably one that names a cause, or an empty string."""
    query = [("resourceVersion", "0"), ("fieldSelector", f"involvedObject.uid={uid},type=Warning")]
    answer = await kube.request("GET", EVENTS, namespace, query=query)
    events: list[Json] = answer.get("items") or []
    events.sort(key=lambda one: (not _is_echo(one), str(one.get("lastTimestamp") or one.get("eventTime"))))
    newest = events[-1] if events else {}
    return str(newest.get("message", ""))


def _is_echo(event: Json) -> bool:
    """Return whether an Event only reports a back-off or repeats an error's name."""
    return event.get("reason") == "BackOff" or " " not in str(event.get("message")).removeprefix("Error: ")


async def _list(kube: Kube, namespace: str, fields: dict[str, str]) -> list[Json]:
    answer = await kube.request("GET", EVENTS, namespace, query=[("fieldSelector", selector_of(fields))])
    items: list[Json] = answer.get("items") or []
    return items


def _read(event: Json) -> ClusterEvent:
    """Parse an Event in either format: with `count` and `lastTimestamp`, or with `series`."""
    series, metadata = event.get("series") or {}, event["metadata"]
    times = (
        series.get("lastObservedTime"),
        event.get("lastTimestamp"),
        event.get("eventTime"),
        event.get("firstTimestamp"),
        metadata.get("creationTimestamp"),
    )
    return ClusterEvent(
        at_s=next((at_s for one in times if (at_s := seconds(one)) is not None), 0.0),
        kind=str(event.get("type") or "Normal"),
        reason=str(event.get("reason") or ""),
        object_name=str(event["involvedObject"].get("name", "")),
        message=str(event.get("message") or ""),
        count=int(series.get("count") or event.get("count") or 1),
        uid=str(metadata.get("uid", "")),
    )
