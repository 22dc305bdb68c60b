"""The metrics of each ACL user, from `redoubt.statistics.accounts`.

Importing this module registers the metrics. `ACCOUNTS_MAX` and `user-limits` bound the number of series.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from redoubt.clients.user_limits import current_accounts
from redoubt.reports import metrics
from redoubt.reports.metrics import Sample, counter, gauge
from redoubt.statistics.accounts import ACCOUNTS_MAX

if TYPE_CHECKING:
    from redoubt.state.server import ServerState
    from redoubt.statistics.accounts import Account

# In the order of `_values`.
USAGE: Final = [
    gauge(
        "redoubt_user_connections",
        f"Open connections by ACL user. After {ACCOUNTS_MAX} users, further users without limits share the "
        "label value `other users`. Connections before a login have the value `not authenticated`.",
    ),
    counter("redoubt_user_rejected_connections_total", "Logins refused by the user's connection limit."),
    counter("redoubt_user_commands_total", "Commands that the user sent. A script counts as one command."),
    counter(
        "redoubt_user_cpu_seconds_total",
        "Time spent on the user's commands and search queries, without reading and writing sockets.",
    ),
    counter("redoubt_user_input_bytes_total", "Bytes received from the user's connections."),
    counter("redoubt_user_output_bytes_total", "Bytes sent to the user's connections."),
    counter("redoubt_user_errors_total", "Error replies to the user, including denials."),
    counter("redoubt_user_denials_total", "Commands and logins that the ACL denied."),
    counter("redoubt_user_throttled_seconds_total", "Time in which a rate limit delayed the user."),
]
LIMIT: Final = gauge(
    "redoubt_user_limit",
    "Limits from `user-limits`, by `limit`: connections, commands per second, cpu in cores, and bandwidth in "
    "bytes per second.",
)


def collect(state: ServerState) -> Iterator[Sample]:
    """Yield one family at a time, from values that were read at one moment."""
    accounts = current_accounts(state)
    names = [_label_value(account) for account in accounts]
    labels = [metrics.labels([("user", name)]) for name in names]
    rows = [_values(account) for account in accounts]
    for column, family in enumerate(USAGE):
        for at in range(len(rows)):
            yield family.sample(rows[at][column], labels[at])
    for at, account in enumerate(accounts):
        for limit, value in account.limits.items():
            pairs = metrics.labels([("user", names[at]), ("limit", limit)])
            if limit == "cpu":
                yield LIMIT.sample(value / 1000, pairs)
            else:
                yield LIMIT.sample(value, pairs)


def _values(account: Account) -> list[int | float]:
    return [
        account.connections,
        account.rejected_connections,
        account.commands,
        account.cpu_us / 1e6,
        account.input_bytes,
        account.output_bytes,
        account.errors,
        account.denials,
        account.throttled_ms / 1000,
    ]


def _label_value(account: Account) -> str:
    """Return a distinct UTF-8 text for each name. No name contains a space."""
    try:
        return account.name.decode()
    except UnicodeDecodeError:
        return f"hex {account.name.hex()}"


metrics.register(collect, [*USAGE, LIMIT])
