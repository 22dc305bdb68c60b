"""Read the metrics of each ACL user from a server's scrape.

`kubectl redoubt top --users` and the console request these series on demand. The periodic scrapes omit them.
"""

from typing import Final

from prometheus_client.parser import text_string_to_metric_families

# The field for each series. All but `connections` are counters.
USER_FIELDS: Final = {
    "redoubt_user_connections": "connections",
    "redoubt_user_commands_total": "commands",
    "redoubt_user_cpu_seconds_total": "cpu",
    "redoubt_user_input_bytes_total": "input",
    "redoubt_user_output_bytes_total": "output",
    "redoubt_user_errors_total": "errors",
    "redoubt_user_denials_total": "denials",
    "redoubt_user_throttled_seconds_total": "throttled",
}

Usage = dict[str, dict[str, float]]


def read_usage(text: str) -> Usage:
    """Return the fields of each user that has used the server. An older server reports no user."""
    usage: Usage = {}
    own = "\n".join(line for line in text.split("\n") if line.startswith("redoubt_user_"))
    for family in text_string_to_metric_families(own):
        for name, labels, value, *_ in family.samples:
            if name in USER_FIELDS:
                usage.setdefault(labels["user"], {})[USER_FIELDS[name]] = value
    return {user: fields for user, fields in usage.items() if any(fields.values())}
