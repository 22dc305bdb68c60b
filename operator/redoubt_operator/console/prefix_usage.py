"""Read a member's metrics per key prefix, for the console's details view.

The prefixes come from the directive `key-prefixes` and from ACL rules, and never from key names. A tenant
controls the text, so the number of prefixes and their values are limited.
"""

from __future__ import annotations

from typing import Final

from prometheus_client.parser import text_string_to_metric_families

from redoubt_operator.observe.samples import VALUE_MAX

PREFIX_FIELDS: Final = {
    "redoubt_key_prefix_memory_bytes": "bytes",
    "redoubt_key_prefix_keys": "keys",
    "redoubt_key_prefix_hits_total": "hits",
    "redoubt_key_prefix_evicted_keys_total": "evictions",
    "redoubt_key_prefix_misses_total": "unknown",  # Unless the series has one of CAUSES.
}
CAUSES: Final = ("evicted", "expired", "never_stored")
PREFIXES_MAX: Final = 100
PREFIX_LENGTH_MAX: Final = 128


def read_prefixes(text: str) -> dict[str, dict[str, float]]:
    """Return the fields of each prefix. Misses are under the names of their causes."""
    usage: dict[str, dict[str, float]] = {}
    own = "\n".join(line for line in text.split("\n") if line.startswith("redoubt_key_prefix_"))
    for family in text_string_to_metric_families(own):
        for name, labels, value, *_ in family.samples:
            prefix, cause = labels.get("prefix", "")[:PREFIX_LENGTH_MAX], labels.get("cause", "")
            has_room = prefix in usage or len(usage) < PREFIXES_MAX
            if name in PREFIX_FIELDS and has_room and 0 <= value <= VALUE_MAX:
                usage.setdefault(prefix, {})[cause if cause in CAUSES else PREFIX_FIELDS[name]] = value
    return usage
