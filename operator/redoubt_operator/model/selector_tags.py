"""The tags that give each Service of a cluster a selector of its own.

A tag is a label that every member has, so it does not change which Pods a selector matches. Three tags are
the standard labels, which Pods have from their creation. Their combinations tell the kinds of Services apart.
A cluster can have any number of stable addresses, so further tags spell out an address's shard and number in
binary. One more tag, which every Service has, stands for the namespace, because Gatekeeper's library also
compares the selectors of different namespaces. plan/network/unique_selectors.py applies the tags.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.identity import fingerprint

STANDARD: Final = frozenset({names.LABEL_APP, names.LABEL_INSTANCE, names.LABEL_MANAGED_BY})
CLIENT: Final = frozenset({names.LABEL_APP})
PRIMARY: Final = frozenset({names.LABEL_INSTANCE})
EXTERNAL: Final = frozenset({names.LABEL_MANAGED_BY})
EXTERNAL_MEMBER: Final = frozenset({names.LABEL_APP, names.LABEL_INSTANCE})
_ADDRESS: Final = frozenset({names.LABEL_APP, names.LABEL_MANAGED_BY})
_PREFIX: Final = f"{names.GROUP}/tag-"
_VALUES: Final = {names.LABEL_APP: "redoubt", names.LABEL_MANAGED_BY: names.FIELD_MANAGER}


def namespace_tag(namespace: str) -> str:
    """The name carries the namespace, so a Pod that is restored elsewhere simply lacks its new tag."""
    return f"{_PREFIX}namespace-{fingerprint(namespace)}"


def address_tags(shard: int, number: int) -> frozenset[str]:
    """Return the tags of a stable address. No two addresses have the same tags."""
    return _ADDRESS.union(
        f"{_PREFIX}{part}-{1 << bit}"
        for part, value in (("shard", shard), ("address", number))
        for bit in range(value.bit_length())
        if value >> bit & 1
    )


def tag_labels(tags: Iterable[str], cluster: str) -> dict[str, str]:
    """Return tags as labels."""
    return {tag: _value(tag, cluster) for tag in sorted(tags)}


def tags_in(labels: Mapping[str, str]) -> frozenset[str]:
    """Return the tags among the labels of a Pod or in a selector. A label with another value is no tag."""
    cluster = labels.get(names.LABEL_CLUSTER, "")
    return frozenset(
        name for name, value in labels.items() if is_tag(name) and value == _value(name, cluster)
    )


def is_tag(label: str) -> bool:
    """Return whether a label name is that of a tag."""
    return label in STANDARD or label.startswith(_PREFIX)


def _value(tag: str, cluster: str) -> str:
    return cluster if tag == names.LABEL_INSTANCE else _VALUES.get(tag, "true")
