"""Exponential backoff for requests that the Kubernetes API refused.

A quota, a policy or a webhook will refuse the same request again, and each attempt loads the API server, its
webhooks and the audit log. A refused request is therefore held back for 1 to 30 seconds. A changed request
is sent immediately, as is any request after an edit of the spec. Overload, conflicts and broken connections
are not refusals: the transport or the next reconcile retries those.

The state is in memory only, and losing it is harmless.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, replace
from typing import Final

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.model.actions import Action, CreatePod
from redoubt_operator.model.names import ANNOTATION_REVISION
from redoubt_operator.model.observation import ApiRefusal, ClusterMeta
from redoubt_operator.plan.owned.api_errors import SECOND_BUDGET

PAUSE_FIRST_S: Final = 1.0
PAUSE_MAX_S: Final = 30.0  # Pods appear within this time after a quota is raised.
HELD_MAX: Final = 10_000
# Unauthorized, not found, conflict, expired and throttled: a later attempt may succeed.
TRANSIENT_STATUSES: Final = frozenset({401, 404, 409, 410, 429})
# These texts identify a webhook that refused, with any status, or that could not be called.
WEBHOOKS: Final = ('admission webhook "', "failed calling webhook")


@dataclass(slots=True)
class _Held:
    request: tuple[int, Action]
    refusal: ApiRefusal
    pause_s: float
    until_s: float  # On the monotonic clock.


class RefusalBackoff:
    """Remembers refused requests by cluster and object."""

    def __init__(self) -> None:
        self._held: dict[tuple[str, str, str], _Held] = {}

    def held(self, meta: ClusterMeta, action: Action, subject: str) -> ApiRefusal | None:
        """Return the previous refusal of this exact request if it is too early for a retry."""
        held = self._held.get((meta.namespace, meta.name, subject))
        is_early = held is not None and time.monotonic() < held.until_s
        return held.refusal if held and is_early and held.request == _request(meta, action) else None

    def note(self, meta: ClusterMeta, action: Action, subject: str, error: ApiError) -> ApiRefusal | None:
        """Record an error. Return the refusal, or None if the error is transient."""
        if not is_refusal(error):
            return None
        key = (meta.namespace, meta.name, subject)
        before = self._held.pop(key, None)
        is_again = before is not None and before.request == _request(meta, action)
        pause_s = min(before.pause_s * 2.0, PAUSE_MAX_S) if before and is_again else PAUSE_FIRST_S
        metadata = action.manifest["metadata"] if isinstance(action, CreatePod) else {}
        revision = (metadata.get("annotations") or {}).get(ANNOTATION_REVISION, "")
        refusal = ApiRefusal(subject, error.api_message, action.shard, revision)
        if len(self._held) >= HELD_MAX:
            self._held.clear()
        self._held[key] = _Held(_request(meta, action), refusal, pause_s, time.monotonic() + pause_s)
        return refusal

    def granted(self, meta: ClusterMeta, subject: str) -> None:
        """Reset the backoff of an object."""
        self._held.pop((meta.namespace, meta.name, subject), None)


def is_refusal(error: ApiError) -> bool:
    """Return whether the API server would refuse the same request again."""
    is_refused = 400 <= error.status < 500 and error.status not in TRANSIENT_STATUSES
    return is_refused or any(words in error.api_message for words in (*WEBHOOKS, SECOND_BUDGET))


def _request(meta: ClusterMeta, action: Action) -> tuple[int, Action]:
    """Return the generation and the action without its reason, for comparison."""
    return meta.generation, replace(action, because="")
