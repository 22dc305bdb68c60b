"""The `limits` of a RedoubtUser or of a user in `spec.users`, and those of `spec.userPolicy`.

A request above the policy's maximum is lowered instead of refused, so a stricter policy keeps all clients.
"""

from dataclasses import astuple, dataclass, field
from typing import Final

from redoubt_operator.model.user_limits import LimitValues
from redoubt_operator.resource import quantity
from redoubt_operator.resource.field_metadata import about

# The patterns exclude 0, which would mean no limit to a server.
CPU_PATTERN: Final = "^[1-9][0-9]{0,5}m?$"
BANDWIDTH_PATTERN: Final = "^[1-9][0-9]{0,11}([KMG]i|[kMG])?$"
# A server rejects a larger value, and with it the limits of all other users.
VALUE_MAX: Final = 10**12


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one user on each server."""

    connections: int | None = field(default=None, metadata=about("Open connections.", minimum=1))
    commands_per_second: int | None = field(default=None, metadata=about("Commands per second.", minimum=1))
    cpu: str | None = field(
        default=None, metadata=about("CPU time, such as `250m`.", quantity=True, pattern=CPU_PATTERN)
    )
    bandwidth: str | None = field(
        default=None,
        metadata=about("Bytes per second, such as `50Mi`.", quantity=True, pattern=BANDWIDTH_PATTERN),
    )

    @property
    def values(self) -> LimitValues:
        return LimitValues(
            _accepted(self.connections),
            _accepted(self.commands_per_second),
            _whole(self.cpu, 1000),
            _whole(self.bandwidth, 1),
        )


def granted_limits(requested: LimitValues, default: Limits, maximum: Limits) -> LimitValues:
    """Return each requested or else default limit, up to the maximum. A missing limit becomes the maximum."""
    rows = zip(astuple(requested), astuple(default.values), astuple(maximum.values), strict=True)
    return LimitValues(*(min(filter(None, (own or usual, most)), default=0) for own, usual, most in rows))


def limits_status(values: LimitValues) -> dict[str, int | str]:
    """Return limits in the form of a spec."""
    units = ((1 << 30, "Gi"), (10**9, "G"), (1 << 20, "Mi"), (10**6, "M"), (1 << 10, "Ki"), (1, ""))
    size, suffix = next(unit for unit in units if values.bandwidth % unit[0] == 0)
    fields: dict[str, int | str] = {
        "connections": values.connections,
        "commandsPerSecond": values.commands,
        "cpu": values.cpu and f"{values.cpu}m",
        "bandwidth": values.bandwidth and f"{values.bandwidth // size}{suffix}",
    }
    return {name: value for name, value in fields.items() if value}


def _whole(text: str | None, factor: int) -> int:
    number = None if text is None else quantity.parse(text)
    return _accepted(None if number is None else int(number * factor))


def _accepted(value: int | None) -> int:
    """Return the closest limit that a server accepts, or 0 if there is no limit."""
    return 0 if value is None else min(max(value, 1), VALUE_MAX)
