"""`spec.hibernationSchedule`: cron schedules for hibernating and resuming.

plan/rollout/hibernation.py applies these settings.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from redoubt_operator.resource.field_metadata import about


@dataclass(frozen=True, slots=True)
class HibernationSchedule:
    """A pair of cron schedules in one time zone."""

    sleep: str = field(
        default="",
        metadata=about(
            "Schedule for hibernating, in five-field cron format. For example, `0 20 * * 1-5` stops all "
            "Pods at 20:00 on weekdays.",
            required=True,
            min_length=1,
            max_length=200,
        ),
    )
    wake: str = field(
        default="",
        metadata=about(
            "Schedule for resuming, in five-field cron format.", required=True, min_length=1, max_length=200
        ),
    )
    time_zone: str = field(
        default="UTC",
        metadata=about(
            "IANA time zone of both schedules, such as `Europe/Berlin`.", min_length=1, max_length=100
        ),
    )

    def next_times(self, now_s: float) -> tuple[float, float]:
        """Return the next time to hibernate and the next time to resume."""
        from cronsim import CronSim  # Loaded only if a schedule exists.

        now = datetime.fromtimestamp(now_s, ZoneInfo(self.time_zone))
        return next(CronSim(self.sleep, now)).timestamp(), next(CronSim(self.wake, now)).timestamp()


def check_hibernation_schedule(times: HibernationSchedule, where: str, faults: list[str]) -> None:
    """Add a fault for an unknown time zone or a cron expression that never runs."""
    from cronsim import CronSimError

    try:
        times.next_times(datetime(2024, 1, 1, tzinfo=UTC).timestamp())
    except OSError, KeyError:
        faults.append(f"{where}.timeZone: unknown time zone {times.time_zone!r}")
    except (CronSimError, StopIteration) as error:
        faults.append(
            f"{where}: {times.sleep!r} or {times.wake!r} is not a cron expression that ever runs: {error}"
        )
    except ValueError:
        faults.append(f"{where}.timeZone: unknown time zone {times.time_zone!r}")
