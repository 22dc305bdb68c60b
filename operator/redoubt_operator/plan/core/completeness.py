"""Decide whether a cluster's data is complete.

Every step that treats the data as the authoritative copy asks `data_gaps`: backups, retention, restores,
promotions and cutovers. The answer comes from the status, so it outlives the operator and every Pod. The
planner passes the previous status, and all other callers pass the status of the RedoubtCluster.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.model.conditions import DataLost
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.core.jobs import Phase, read_job_status
from redoubt_operator.resource.backup import Bootstrap
from redoubt_operator.resource.spec import ClusterSpec

LOSS_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT[\d:]{8}Z): ")


class GapReason(StrEnum):
    """Why data is incomplete."""

    BOOTSTRAP_UNFINISHED = "BootstrapUnfinished"
    BOOTSTRAP_FAILED = "BootstrapFailed"
    SLOTS_MISSING = "SlotsMissing"
    DATA_LOST = "DataLost"


@dataclass(frozen=True, slots=True)
class Gap:
    """One way in which a cluster's data is incomplete."""

    reason: GapReason
    message: str
    at: str = ""  # The time of the latest loss.


def data_gaps(spec: ClusterSpec, status: Mapping[str, Any], slots: int | None = None) -> tuple[Gap, ...]:
    """Return what the cluster's data lacks. The data is complete if the result is empty.

    `slots` is the number of slots whose data the cluster holds. The default is the number of served slots,
    or of the slots that a standby site has received if that number is lower.
    """
    copied = SLOTS - int((status.get("sites") or {}).get("missingSlots", 0))
    held = min(int(status.get("slots", 0)), copied) if slots is None else slots
    gaps = (_bootstrap_gap(spec, status), _slots_gap(held), _loss_gap(status))
    return tuple(one for one in gaps if one is not None)


def is_bootstrapping(gaps: Iterable[Gap]) -> bool:
    """Return whether the restore or migration in `spec.bootstrap` is unfinished or has failed."""
    return any(one.reason in (GapReason.BOOTSTRAP_UNFINISHED, GapReason.BOOTSTRAP_FAILED) for one in gaps)


def has_loss(gaps: Iterable[Gap]) -> bool:
    """Return whether the cluster has lost data, and no user has acknowledged the loss."""
    return any(one.reason is GapReason.DATA_LOST for one in gaps)


def latest_loss_at(condition: Mapping[str, Any]) -> str:
    """Return the time of the latest loss that a true DataLost condition reports.

    A further loss does not change `lastTransitionTime`, so only the message has its time.
    """
    return max(
        [str(condition.get("lastTransitionTime", "")), *LOSS_TIME.findall(str(condition.get("message")))]
    )


def _bootstrap_gap(spec: ClusterSpec, status: Mapping[str, Any]) -> Gap | None:
    phase = read_job_status(status.get("restore") or {}).phase
    if spec.bootstrap is None or spec.bootstrap == Bootstrap() or phase is Phase.COMPLETE:
        return None
    what = "restore" if spec.bootstrap.replica_of is None else "migration"
    if phase is Phase.FAILED:
        return Gap(GapReason.BOOTSTRAP_FAILED, f"The cluster's {what} has failed.")
    return Gap(GapReason.BOOTSTRAP_UNFINISHED, f"The cluster's {what} has not finished.")


def _slots_gap(held: int) -> Gap | None:
    if held >= SLOTS:
        return None
    return Gap(GapReason.SLOTS_MISSING, f"The cluster has only {held} of {SLOTS} slots.")


def _loss_gap(status: Mapping[str, Any]) -> Gap | None:
    conditions = status.get("conditions") or ()
    lost = [one for one in conditions if one.get("type") == DataLost.name and one.get("status") == "True"]
    if not lost:
        return None
    message = "The cluster has an unacknowledged data loss (condition DataLost)."
    return Gap(GapReason.DATA_LOST, message, latest_loss_at(lost[0]))
