"""The overview entries for the resources that refer to a cluster.

The plugin builds the entries for each page, and the console for each poll.
"""

from redoubt_operator.kubectl.overview.backups import backups_entry
from redoubt_operator.kubectl.overview.entry import Entry
from redoubt_operator.kubectl.overview.related import Related
from redoubt_operator.kubectl.overview.users import users_entry


def related_entries(related: Related, now_s: float) -> list[Entry]:
    """Return the entries for the backups and the RedoubtUsers."""
    found = (backups_entry(related.backups, related.schedules, now_s), users_entry(related.users))
    return [one for one in found if one is not None]
