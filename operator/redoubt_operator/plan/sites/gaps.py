"""Ask `data_gaps` about a standby's copy, for the site conditions and for a forced promotion.

A standby owns all slots from its creation on, so the slot map says nothing about its data. The masters report
which slots no shard has received, as when the standby has fewer shards than the primary site.
"""

from typing import Final

from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.core.completeness import Gap, GapReason, data_gaps
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.sites.group import is_standby, master_status
from redoubt_operator.resource.spec import ClusterSpec

MISSING_FIELD: Final = "missingSlots"


def missing_slots(spec: ClusterSpec, view: ClusterView) -> int:
    """Return the number of slots whose keys this standby lacks. Without a master, the status supplies it."""
    if not is_standby(spec, view):
        return 0
    counts = [status.site_missing_slots for one in view.shards if (status := master_status(one))]
    if not counts:
        return int((view.seen.status.get("sites") or {}).get(MISSING_FIELD, 0))
    # A master that has just started has not heard the other shards yet, and reports too many.
    return min((min(one, SLOTS) for one in counts if one >= 0), default=0)


def copy_gap(spec: ClusterSpec, view: ClusterView) -> Gap | None:
    """Return what this standby lacks of the primary site's data, apart from its lag.

    The other gaps describe a site's own past. A former primary reports DataLost, and has a complete copy.
    """
    gaps = data_gaps(spec, view.seen.status, SLOTS - missing_slots(spec, view))
    return next((one for one in gaps if one.reason is GapReason.SLOTS_MISSING), None)
