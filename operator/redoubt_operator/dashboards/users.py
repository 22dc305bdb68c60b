"""The rows of panels that show the usage of each ACL user.

The cluster dashboard and the member dashboard both have these rows. An older server has no series.
"""

from redoubt_operator.dashboards.panels import Json, graph, rate


def user_rows(selector: str) -> list[list[Json]]:
    """Build the rows for the Pods that these labels select."""

    def by_user(name: str, aggregation: str = "sum") -> str:
        return f"{aggregation} by (user) ({rate(f'redoubt_user_{name}_total', selector)})"

    return [
        [
            graph(
                "Connections by user",
                "Open connections of each ACL user. Steady growth indicates a connection leak.",
                {f"sum by (user) (redoubt_user_connections{{{selector}}})": "{{user}}"},
            ),
            graph(
                "Commands by user",
                "Commands per second of each ACL user. A script counts as one command.",
                {by_user("commands"): "{{user}}"},
                unit="ops",
            ),
            graph(
                "CPU by user",
                "CPU cores that each user's commands and search queries use, without socket I/O.",
                {by_user("cpu_seconds"): "{{user}}"},
            ),
        ],
        [
            graph(
                "Traffic by user",
                "Bytes per second that each user sends (in) and receives (out).",
                {by_user("input_bytes"): "{{user}} in", by_user("output_bytes"): "{{user}} out"},
                unit="Bps",
            ),
            graph(
                "Errors by user",
                "Error replies, ACL denials, and logins that the connection limit refused, per second.",
                {
                    by_user("errors"): "{{user}} errors",
                    by_user("denials"): "{{user}} denials",
                    by_user("rejected_connections"): "{{user}} refused logins",
                },
                unit="ops",
            ),
            graph(
                "Throttling by user",
                "Share of time in which a rate limit delays the user, on the most throttled Pod.",
                {by_user("throttled_seconds", "max"): "{{user}}"},
                unit="percentunit",
            ),
        ],
    ]
