"""A backup schedule with retention, which a step can fire, and the clusters that restore its backups."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from redoubt_operator.model import names
from testbed.archive_store import ArchiveStore, unix_s
from tests.e2e.life.members import Members, name_of
from tests.e2e.life.model import Model, Values, or_missing

SCHEDULE: Final = "schedule"

Backup = dict[str, Any]


@dataclass(slots=True)
class Restore:
    """A cluster with `spec.bootstrap.backup`, and the values that its keys may have."""

    cluster: Members
    spec: dict[str, Any]
    values: Values
    may_fail: bool  # The spec has a mistake, or a fault has hit the restore.


class Schedule:
    """A schedule with one run a year. `fire` moves that run to a past minute, which the operator makes up."""

    def __init__(self, cluster: Members, store: ArchiveStore, keep_last: int) -> None:
        self.cluster, self.store, self.keep_last = cluster, store, keep_last
        self.newest_unmarked = ""  # Retention must keep this backup.
        self._minute = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(days=1)
        self._place = f"/apis/{names.API_VERSION}/namespaces/{cluster.namespace}"
        store.install(cluster)
        self._apply()
        cluster.expect("backup", "the schedule has a status", self._status)
        status = json.dumps({"status": {"lastScheduledAt": f"{self._minute:%FT%TZ}"}})
        words = ("patch", "redoubtbackupschedule", SCHEDULE, "-n", cluster.namespace, "--type=merge")
        cluster.platform.kubectl(*words, "--subresource=status", "-p", status)

    def fire(self) -> None:
        self._minute += timedelta(minutes=1)
        self._apply()

    def is_idle(self) -> bool:
        """Return whether the last run has begun, and every backup has ended with its retention."""
        has_begun = unix_s(self._status()["lastScheduledAt"]) == self._minute.timestamp()
        return has_begun and all(one.get("status", {}).get("podDeleted") for one in self.backups())

    def backups(self) -> list[Backup]:
        """Return the RedoubtBackups. Their names sort by age."""
        backups = self.cluster.platform.read(f"{self._place}/redoubtbackups")["items"]
        for one in backups:
            status = one.get("status", {})
            if status.get("podDeleted") and status["phase"] == "Complete" and not status.get("dataLost"):
                self.newest_unmarked = max(self.newest_unmarked, name_of(one))
        return list(backups)

    def complete(self) -> list[Backup]:
        return [one for one in self.backups() if one.get("status", {}).get("phase") == "Complete"]

    def stored(self) -> set[str]:
        listed = self.store.run("list")
        assert listed.returncode == 0, listed.stderr
        return {one["name"] for one in json.loads(listed.stdout)["backups"]}

    def _status(self) -> dict[str, Any]:
        path = f"{self._place}/redoubtbackupschedules/{SCHEDULE}"
        return dict(self.cluster.platform.read(path).get("status", {}))

    def _apply(self) -> None:
        at, backup = self._minute, {"clusterName": self.cluster.name, "store": self.store.spec}
        spec = {"schedule": f"{at.minute} {at.hour} {at.day} {at.month} *", "keepLast": self.keep_last}
        manifest = {
            "apiVersion": names.API_VERSION,
            "kind": "RedoubtBackupSchedule",
            "metadata": {"name": SCHEDULE, "namespace": self.cluster.namespace},
            "spec": {**spec, "backup": backup},
        }
        self.cluster.platform.kubectl("apply", "-f", "-", input=json.dumps(manifest))


def contents_of(backup: Backup, model: Model, may_be_emptied: bool) -> Values:
    """Return the values that a backup may hold. Only a marked backup may lack an emptied shard."""
    status = backup["status"]
    # The status has whole seconds.
    values = model.between(unix_s(status["startedAt"]), unix_s(status["finishedAt"]) + 1)
    return or_missing(values) if may_be_emptied and status.get("dataLost") else values
