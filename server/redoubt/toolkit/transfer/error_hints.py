"""Error hints that differ between the command line and a Pod that the operator started.

Errors carry the command-line wording. A Kubernetes user never typed those options, so in the operator's Pods
`monitoring.py` replaces each hint with one that names a field of the custom resource.
"""

from __future__ import annotations

from typing import Final

PASS_KEY: Final = "Pass its key file with --key"
OMIT_KEY: Final = "Omit --key"
PASS_CA: Final = "Check the endpoint, or pass the store's CA with --store-ca"
OMIT_VIRTUAL_HOSTED: Final = "Use a host name, or omit --virtual-hosted"
CHOOSE_SOURCE: Final = "Choose one with --source"
OMIT_TIME: Final = "Restore it without --until"
FREE_TEMPORARY_SPACE: Final = "Free space there, or set TMPDIR to a writable directory on a larger disk"
EMPTY_TARGET: Final = "Choose an empty target, or delete its keys with --replace"
COPY_ANYWAY: Final = "To copy the source anyway, start again with --replace"
CHECK_ADDRESSES: Final = "Check --from and --to"
ONLY_DATABASE_0: Final = "copy only database 0 (--databases 0)"
CHOOSE_DATABASES: Final = "choose the databases to copy (--databases)"

ON_KUBERNETES: Final = {
    PASS_KEY: "Set encryptionSecretName to the Secret that holds its key",
    OMIT_KEY: "Remove encryptionSecretName",
    PASS_CA: "Check the endpoint, or set caSecretName to a Secret that holds the store's CA",
    OMIT_VIRTUAL_HOSTED: "Use a host name, or remove virtualHosted",
    CHOOSE_SOURCE: "Choose one with spec.bootstrap.backup.source",
    OMIT_TIME: "Restore it without spec.bootstrap.backup.time",
    FREE_TEMPORARY_SPACE: "Free ephemeral storage on the Pod's node",
    EMPTY_TARGET: "Migrate into a new cluster that has no data",
    COPY_ANYWAY: "To copy the source anyway, migrate into a new cluster",
    CHECK_ADDRESSES: "Check spec.bootstrap.replicaOf.addresses",
    ONLY_DATABASE_0: "copy only database 0 (spec.bootstrap.replicaOf.databases: [0])",
    CHOOSE_DATABASES: "choose the databases to copy (spec.bootstrap.replicaOf.databases)",
}


def for_kubernetes(message: str) -> str:
    """Return the message with fields of the custom resource in place of command-line options."""
    for sentence, replacement in ON_KUBERNETES.items():
        message = message.replace(sentence, replacement)
    return message
