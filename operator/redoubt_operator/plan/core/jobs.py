"""The state machine of a job: a Pod that runs to completion and is retried with back-off.

Backups, restores, migrations and the archive use jobs. The owning resource stores the `JobStatus`, and the
Pod carries its attempt number. Those two values determine each step, so the operator can crash between
creating or deleting a Pod and writing the status.

`redoubt-backup --report` writes the result into the Pod's termination message. If there is no report, as
after a node loss or an OOM kill, the Pod's status provides the error.
"""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.container_failures import OUT_OF_MEMORY
from redoubt_operator.model.observation import JobPod, Observation
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.messages import counted

ATTEMPTS_MAX: Final = 5
UNLIMITED_ATTEMPTS: Final = sys.maxsize
BACKOFF_FIRST_S: Final = 5.0  # Doubles with each attempt, to outlast a store outage or a failover.
BACKOFF_MAX_S: Final = 60.0
EXIT_TEMPFAIL: Final = 75  # EX_TEMPFAIL: redoubt-backup reports a retryable failure.
POD_REFUSED: Final = "PodRefused"
POD_REQUESTED: Final = "PodRequested"
POD_RUNS: Final = "Running"
POD_WAITS: Final = "PodWaits"
START_GRACE_S: Final = BlockerReason.POD_CANNOT_START.type.grace_s
"""A job Pod may wait as long as a member's Pod before the operator reports the wait."""
# Operators up to commit 9e8ae098 stored the reason Running for a requested Pod, with this message.
_OLDER_REQUESTED_TEXT: Final = "The Pod is starting."
NEEDS_MEMORY: Final = (
    "The Pod was OOMKilled. Raise the memory limit in the cluster's spec.jobPodTemplate.resources."
)


class Phase(StrEnum):
    """The phase of a job."""

    PENDING = "Pending"
    RUNNING = "Running"
    COMPLETE = "Complete"
    FAILED = "Failed"


class PodAction(StrEnum):
    """The action to perform on a job's Pod."""

    NOTHING = "nothing"
    CREATE = "create"
    DELETE = "delete"


@dataclass(frozen=True, slots=True)
class JobStatus:
    """The progress of a job, as stored in the owner's status."""

    phase: Phase = Phase.PENDING
    attempts: int = 0
    retry_at_s: float = 0.0
    """Start time of the next attempt, or 0 if no retry is pending."""
    reason: str = "Waiting"
    message: str = ""
    started_at_s: float = 0.0
    finished_at_s: float = 0.0

    @property
    def is_over(self) -> bool:
        return self.phase in (Phase.COMPLETE, Phase.FAILED)

    @property
    def is_waiting_to_start(self) -> bool:
        """Whether the job has no running Pod, and waits for something other than its back-off."""
        return self.reason in ("Waiting", POD_REFUSED, POD_WAITS)

    @property
    def is_pod_unseen(self) -> bool:
        """Whether the Pod of the current attempt was requested but never observed."""
        is_older_request = self.reason == POD_RUNS and self.message == _OLDER_REQUESTED_TEXT
        return self.reason in (POD_REFUSED, POD_REQUESTED) or is_older_request


def advance_job(
    journal: JobStatus, work: JobPod | None, blocked: str, now_s: float, attempts_max: int = ATTEMPTS_MAX
) -> tuple[JobStatus, PodAction]:
    """Return the new job status and the action for the Pod. `blocked` explains why no Pod can start."""
    if journal.is_over:
        return journal, PodAction.NOTHING if work is None else PodAction.DELETE
    if work is None:
        return _start_attempt(journal, blocked, now_s, attempts_max)
    if work.attempt < journal.attempts or (work.attempt == journal.attempts and journal.retry_at_s):
        return journal, PodAction.DELETE  # The attempt's result is already recorded.
    running = replace(
        journal,
        phase=Phase.RUNNING,
        attempts=work.attempt,
        retry_at_s=0.0,
        started_at_s=journal.started_at_s or now_s,
    )
    if work.exit_code is None:
        reason = POD_WAITS if work.problem else POD_RUNS
        return replace(
            running, reason=reason, message=work.problem or "The Pod is running."
        ), PodAction.NOTHING
    if work.exit_code == 0:
        done = replace(running, phase=Phase.COMPLETE, reason="Complete", message="", finished_at_s=now_s)
        return done, PodAction.NOTHING
    return _failed(running, work, now_s, attempts_max)


def refused(journal: JobStatus, api_message: str) -> JobStatus:
    """Return the status of a job whose Pod the API server refused. A refusal never fails the job."""
    message = f"The Kubernetes API rejected the Pod: {api_message}"
    return replace(journal, phase=Phase.PENDING, reason=POD_REFUSED, message=message)


def with_last_refusal(journal: JobStatus, seen: Observation, pod: str) -> JobStatus:
    """Report the previous reconcile's refusal of a Pod that is requested again. The executor backs off."""
    refusal = next((one for one in seen.api_refusals if one.subject == f"Pod {pod}"), None)
    return journal if refusal is None else refused(journal, refusal.text)


def start_failure(work: JobPod | None, wait_s: float, now_s: float) -> str:
    """Explain why a Pod has not started within `wait_s`, or return ""."""
    if work is None or work.pending_since_s is None or now_s - work.pending_since_s < wait_s:
        return ""
    return f"Pod {work.name} cannot start: {work.problem or 'Kubernetes reports no cause.'}"


def node_loss(work: JobPod | None, now_s: float) -> str:
    """Return a phrase if no kubelet will report the end of a Pod, or "". The process may still be running."""
    if work is None or work.exit_code is not None:
        return ""
    is_overdue = work.grace_ends_s is not None and now_s - work.grace_ends_s >= START_GRACE_S
    return f"node {work.node} does not respond" if work.is_node_silent or is_overdue else ""


def _start_attempt(
    journal: JobStatus, blocked: str, now_s: float, attempts_max: int
) -> tuple[JobStatus, PodAction]:
    if journal.retry_at_s > now_s:
        return journal, PodAction.NOTHING
    if journal.is_pod_unseen:  # Only a Pod that existed uses up an attempt.
        journal = replace(journal, attempts=journal.attempts - 1)
    if journal.attempts >= attempts_max:
        message = f"The Pod disappeared before finishing in {counted(journal.attempts, 'attempt')}."
        return replace(
            journal, phase=Phase.FAILED, reason="PodsVanish", message=message, finished_at_s=now_s
        ), PodAction.NOTHING
    if blocked:
        return replace(
            journal, phase=Phase.PENDING, reason="Waiting", message=blocked, retry_at_s=0.0
        ), PodAction.NOTHING
    begun = replace(
        journal,
        phase=Phase.RUNNING,
        attempts=journal.attempts + 1,
        retry_at_s=0.0,
        reason=POD_REQUESTED,
        message="The Pod is starting.",
        started_at_s=journal.started_at_s or now_s,
    )
    return begun, PodAction.CREATE


def _failed(running: JobStatus, work: JobPod, now_s: float, attempts_max: int) -> tuple[JobStatus, PodAction]:
    reason = str(work.report.get("reason") or "PodFailed")
    message = str(work.report.get("message") or work.problem or f"The Pod exited with code {work.exit_code}.")
    needs_memory = work.problem == OUT_OF_MEMORY and not work.report.get("message")
    ended = replace(running, reason=reason, message=NEEDS_MEMORY if needs_memory else message)
    # A Pod that reports no error was killed by its node or ran out of memory, possibly after its success.
    has_error = bool(work.report.get("reason") or work.report.get("message"))
    is_transient = work.exit_code == EXIT_TEMPFAIL or not has_error
    if is_transient and work.attempt < attempts_max:
        pause_s = min(BACKOFF_FIRST_S * 2 ** min(work.attempt - 1, 10), BACKOFF_MAX_S)
        retry_at_s = now_s + pause_s
        return replace(ended, phase=Phase.PENDING, retry_at_s=retry_at_s), PodAction.DELETE
    return replace(ended, phase=Phase.FAILED, finished_at_s=now_s), PodAction.NOTHING


def read_job_status(status: Mapping[str, Any]) -> JobStatus:
    """Parse the job fields of a status."""
    phase = status.get("phase")
    return JobStatus(
        phase=Phase(phase) if phase in list(Phase) else Phase.PENDING,
        attempts=int(status.get("attempts", 0)),
        retry_at_s=seconds(status.get("retryAt")) or 0.0,
        reason=str(status.get("reason", "Waiting")),
        message=str(status.get("message", "")),
        started_at_s=seconds(status.get("startedAt")) or 0.0,
        finished_at_s=seconds(status.get("finishedAt")) or 0.0,
    )


def print_job_status(journal: JobStatus) -> dict[str, Any]:
    """Render a job as status fields."""
    times = {
        "retryAt": journal.retry_at_s,
        "startedAt": journal.started_at_s,
        "finishedAt": journal.finished_at_s,
    }
    return {
        "phase": str(journal.phase),
        "attempts": journal.attempts,
        "reason": journal.reason,
        "message": journal.message,
        **{name: rfc3339(at_s) for name, at_s in times.items() if at_s},
    }
