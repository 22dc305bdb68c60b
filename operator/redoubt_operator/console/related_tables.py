"""The console's tables of a cluster's backups and RedoubtUsers.

`server.py` builds the tables from each poll, so the operator keeps these few rows instead of the resources.
"""

from typing import Any, Final

from redoubt_operator.kubectl.overview.backups import backup_states
from redoubt_operator.kubectl.overview.related import Related
from redoubt_operator.kubectl.overview.users import user_state

ROWS_MAX: Final = 50  # Every change of the cluster sends the rows to the page again.


def related_tables(related: Related) -> dict[str, Any]:
    """Return the newest backups, and the users with those that need attention first."""
    backups = backup_states(related.backups)
    users = sorted(map(user_state, related.users.items), key=lambda one: -one.tone.urgency)
    backup_rows = [
        {
            "name": one.name,
            "tone": one.tone,
            "state": one.phase,
            "at": one.at_s,
            "storedBytes": one.stored_bytes,
            "message": one.message,
        }
        for one in backups[:ROWS_MAX]
    ]
    user_rows = [
        {"name": one.name, "tone": one.tone, "state": one.state, "message": one.message}
        for one in users[:ROWS_MAX]
    ]
    return {
        "backups": {"total": len(backups), "rows": backup_rows},
        "users": {"total": len(users), "rows": user_rows},
    }
