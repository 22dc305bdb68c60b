"""`spec.maintenanceWindow`: the recurring period in which planned work starts.

plan/rollout/maintenance.py applies these settings.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final
from zoneinfo import ZoneInfo

from redoubt_operator.resource.duration import seconds_of
from redoubt_operator.resource.field_metadata import about

DURATION_MIN_S: Final = 60  # A busy operator could miss a shorter window.
DURATION_MAX_S: Final = 31 * 86_400


@dataclass(frozen=True, slots=True)
class MaintenanceWindow:
    """A cron schedule of start times, and the length of each window."""

    schedule: str = field(
        default="",
        metadata=about(
            "Start of each window, in five-field cron format. For example, `0 2 * * SUN` is 02:00 on "
            "Sundays.",
            required=True,
            min_length=1,
            max_length=200,
        ),
    )
    duration: str = field(
        default="1h", metadata=about("Length of each window, from `1m` to `31d`.", duration=True)
    )
    time_zone: str = field(
        default="UTC",
        metadata=about(
            "IANA time zone of `schedule`, such as `Europe/Berlin`.", min_length=1, max_length=100
        ),
    )

    @property
    def duration_s(self) -> int:
        return seconds_of(self.duration) or 0

    def start_s(self, now_s: float) -> float:
        """Return the start of the window that is open now, or else of the next window."""
        from cronsim import CronSim  # Loaded only if a schedule exists.

        earliest_s = now_s - self.duration_s
        starts = CronSim(self.schedule, datetime.fromtimestamp(earliest_s, ZoneInfo(self.time_zone)))
        # In the repeated hour at the end of daylight saving time, the first result can be in the past.
        return float(next(one.timestamp() for one in starts if one.timestamp() > earliest_s))

    def mistake(self) -> str:
        """Return why the window never opens, or an empty string.

        A mistake does not make the spec invalid, because an invalid spec also stops all other changes.
        """
        from cronsim import CronSimError

        where = "spec.maintenanceWindow"
        if not DURATION_MIN_S <= self.duration_s <= DURATION_MAX_S:
            return f"{where}.duration: expected a duration from 1m to 31d, found {self.duration!r}"
        try:
            self.start_s(datetime(2024, 1, 1, tzinfo=UTC).timestamp())
        except CronSimError, StopIteration:
            return f"{where}.schedule: {self.schedule!r} is not a cron expression that ever runs"
        except OSError, KeyError, ValueError:
            return f"{where}.timeZone: unknown time zone {self.time_zone!r}"
        return ""
