"""Find likely mistakes in the requests and limits of a stored spec, for `status.warnings`.

The API server rejects the common mistakes in new and changed values (codegen/resource_schema.py). A stored
mistake must not make the spec invalid, because no change takes effect while a spec is invalid.
"""

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from typing import Final

from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.spec import ClusterSpec

STANDARD_NAMES: Final = ("cpu", "memory", "ephemeral-storage")
# A longer number is intended: Kubernetes itself prints 1.2Gi as 1288490188800m.
MILLIBYTES: Final = "^[0-9.]{1,7}m$"
FEW_BYTES: Final = "^[1-9][0-9]{0,5}$"


def resource_warnings(spec: ClusterSpec) -> list[str]:
    """Return one message with the likely fix for each mistake."""
    owners = {
        "spec.resources": spec.resources,
        "spec.podTemplate.resources": spec.pod_template.resources or Resources(),
        "spec.jobPodTemplate.resources": spec.job_pod_template.resources or Resources(),
    }
    return [
        warning
        for path, one in owners.items()
        for warning in (
            *_warnings(f"{path}.requests", one.requests),
            *_warnings(f"{path}.limits", one.limits),
        )
    ]


def _warnings(path: str, quantities: Mapping[str, str]) -> Iterator[str]:
    for name, value in sorted(quantities.items()):
        if name not in STANDARD_NAMES and "/" not in name and not name.startswith("hugepages-"):
            likely = get_close_matches(name.lower(), STANDARD_NAMES, n=1) or STANDARD_NAMES
            yield f"{path}.{name} is not a Kubernetes resource. Write {' or '.join(likely)}."
        elif name != "cpu" and re.match(MILLIBYTES, value):
            yield f"{path}.{name} is {value}, but m means thousandths of a byte. Write {value[:-1]}Mi."
        elif name == "memory" and re.match(FEW_BYTES, value):
            yield f"{path}.{name} is only {value} bytes. Add a unit such as Mi or Gi."
