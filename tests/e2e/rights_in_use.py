"""Check in the audit log that the operator uses every RBAC permission that it has.

    REDOUBT_AUDIT=/tmp/asked .venv/bin/python -m pytest -m cluster tests/e2e/test_tls.py
    .venv/bin/python -m tests.e2e.rights_in_use /tmp/asked

With REDOUBT_AUDIT, a devcluster logs the requests of all service accounts to that directory. This program
fails if a permission in manifests/rbac.yaml was never used, or a request was forbidden. `tools/test` runs it
after the cluster tests. The Helm chart grants the same rules, so its operator's requests count too.

Some tests revoke the permissions of a running operator, by uninstalling it or deleting a watched namespace. A
forbidden request is therefore an error only if the same request was never allowed.
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from tests.redoubt_operator.test_rights import FOR_OWNER_REFERENCES, MANIFEST, granted

ACCOUNT: Final = ":redoubt-operator"  # In any namespace.
DECISION: Final = "authorization.k8s.io/decision"


class Right(NamedTuple):
    """One verb on one resource."""

    verb: str
    resource: str
    group: str

    def __str__(self) -> str:
        return f"{self.verb} {self.resource}{self.group and '.'}{self.group}"


CHECKED_BY_ADMISSION: Final = {
    Right(verb, resource, group) for _, group, resource, verb in FOR_OWNER_REFERENCES
}


class Request(NamedTuple):
    """One request of the operator."""

    right: Right
    namespace: str
    is_allowed: bool


def requests(directory: Path) -> Iterator[Request]:
    """Read the operator's requests from all logs in a directory. Raise ValueError for any other file."""
    for path in sorted(directory.glob("*.log")):
        seen: set[str] = set()
        for number, line in enumerate(path.open(), 1):
            if not line.endswith("\n"):
                break  # The API server was killed while it wrote this line.
            try:
                event = json.loads(line)
                if event["auditID"] not in seen and is_about_rights(event):
                    yield request(event)
                seen.add(event["auditID"])
            except (ValueError, KeyError, TypeError) as error:
                raise ValueError(f"{path}:{number} is no line of an audit log: {error!r}") from error


def is_about_rights(event: dict[str, Any]) -> bool:
    """Return whether an event is a resource request of the operator that reached authorization.

    An overloaded API server rejects requests before authorization.
    """
    is_ours = event["user"]["username"].endswith(ACCOUNT)
    return is_ours and "objectRef" in event and DECISION in event.get("annotations", {})


def request(event: dict[str, Any]) -> Request:
    """Parse the audit event of a resource request."""
    about = event["objectRef"]
    resource = "/".join(part for part in (about["resource"], about.get("subresource")) if part)
    return Request(
        Right(event["verb"], resource, about.get("apiGroup", "")),
        about.get("namespace", ""),
        event["annotations"][DECISION] == "allow",
    )


def complaints(asked: Collection[Request], rights: set[Right]) -> list[str]:
    """Describe the unused permissions and the forbidden requests."""
    used = {one.right for one in asked if one.is_allowed}
    refused = {
        f"refused: {one.right} in {one.namespace or 'all namespaces'}"
        for one in asked
        if not one.is_allowed and one.right not in used
    }
    return [
        *(f"not used: {one}" for one in sorted(rights - used - CHECKED_BY_ADMISSION)),
        *(f"allowed by a role that is not the operator's: {one}" for one in sorted(used - rights)),
        *sorted(refused),
    ]


def main(directory: str) -> int:
    """Print the use count of each permission, any problems, and a summary line."""
    counts = Counter(requests(Path(directory)))
    if not counts:
        print(f"no request of an operator in {directory}: set REDOUBT_AUDIT to it when devclusters start")
        return 1
    rights = {Right(verb, resource, group) for _, group, resource, verb in granted(MANIFEST.read_text())}
    used: Counter[Right] = Counter()
    for one, count in counts.items():
        used[one.right] += count
    for right, count in sorted(used.items(), key=lambda item: (item[0].resource, item[0].verb)):
        print(f"{count:8} {right}")
    found = complaints(counts, rights)
    print(*found, sep="\n")
    print(f"{counts.total()} requests used {len(rights & set(used))} of {len(rights)} rights")
    return 1 if found else 0


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.e2e.rights_in_use DIRECTORY")
    sys.exit(main(sys.argv[1]))
