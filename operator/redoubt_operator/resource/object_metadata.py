"""`spec.objectMetadata`: additional labels and annotations for the objects that the operator creates.

model/custom_metadata.py adds the entries to an object, and removes them again.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Final

from redoubt_operator.model.custom_metadata import CustomMetadata
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.parsing import camel

# Argo CD would prune a retained volume that has the instance label.
RESERVED_KEY: Final = "^(redoubt[.]dev/|app[.]kubernetes[.]io/(name|instance|managed-by)$)"
KEY_PROBLEM: Final = (
    "the prefix redoubt.dev/ and the keys app.kubernetes.io/name, instance and managed-by are reserved"
)


@dataclass(frozen=True, slots=True)
class Metadata:
    """The labels and annotations for one kind of object."""

    labels: Mapping[str, str] = field(
        default_factory=dict, metadata=about("Additional labels.", value_max_length=63)
    )
    annotations: Mapping[str, str] = field(default_factory=dict, metadata=about("Additional annotations."))

    @property
    def custom(self) -> CustomMetadata:
        return {"labels": self.labels, "annotations": self.annotations}


@dataclass(frozen=True, slots=True)
class ObjectMetadata:
    """Labels and annotations by kind of object."""

    services: Metadata = field(
        default_factory=Metadata,
        metadata=about("Metadata of every Service. `expose.annotations` takes precedence."),
    )
    persistent_volume_claims: Metadata = field(
        default_factory=Metadata, metadata=about("Metadata of every PersistentVolumeClaim.")
    )
    secrets: Metadata = field(
        default_factory=Metadata,
        metadata=about("Metadata of every generated Secret. Secrets that you provide are not changed."),
    )


def check_object_metadata(metadata: ObjectMetadata, faults: list[str]) -> None:
    """Add a fault for each key that the operator sets itself."""
    for kind in fields(metadata):
        for part, entries in getattr(metadata, kind.name).custom.items():
            where = f"spec.objectMetadata.{camel(kind.name)}.{part}"
            faults += [f"{where}.{key}: {KEY_PROBLEM}" for key in entries if re.match(RESERVED_KEY, key)]
