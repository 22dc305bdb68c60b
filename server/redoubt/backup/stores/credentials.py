"""Select and validate a bucket's credentials from the variables that each cloud needs.

The library (obstore) panics on a value that is invalid in an HTTP header, so this module checks every value
first. No message contains a value.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from typing import Final

from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.secret_files import (
    UTF16_BOMS,
    check_library_file,
    read_secret,
    strip_bom_and_newline,
)

ROLE: Final = ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE")
GOOGLE_KEY: Final = "GOOGLE_SERVICE_ACCOUNT_KEY"
# For each URL scheme, one of these groups of variables must be set. The first complete group is used.
NEEDED: Final[dict[str, tuple[tuple[str, ...], ...]]] = {
    "s3": (("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), ROLE),
    "gs": ((GOOGLE_KEY,),),
    "az": (
        ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_SAS_TOKEN"),
    ),
}
POD_IDENTITY: Final = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
METADATA_HOST: Final = "GCE_METADATA_HOST"
AZURE_IDENTITY: Final = (
    "AZURE_AUTHORITY_HOST",
    "AZURE_TENANT_ID",
    "AZURE_CLIENT_ID",
    "AZURE_FEDERATED_TOKEN_FILE",
)
# These groups replace `NEEDED` after an opt-in to workload identity. No metadata address has a default.
WORKLOAD_IDENTITY: Final[dict[str, tuple[tuple[str, ...], ...]]] = {
    "s3": (ROLE, POD_IDENTITY),
    "gs": ((METADATA_HOST,),),
    "az": (("AZURE_STORAGE_ACCOUNT_NAME", *AZURE_IDENTITY),),
}
CHECK_BINDING: Final = "Check that the ServiceAccount is bound to a cloud identity"
OPTIONAL: Final = {"s3": ("AWS_SESSION_TOKEN", "AWS_STS_ENDPOINT")}
CREDENTIALS: Final = (
    *dict.fromkeys(
        name
        for groups in (*NEEDED.values(), *WORKLOAD_IDENTITY.values())
        for group in groups
        for name in group
    ),
    *OPTIONAL["s3"],
)


def read_credentials(directory: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Read the variables from the files of those names in a directory, or else from the environment."""
    if not directory:
        return {name: environment[name] for name in CREDENTIALS if name in environment}
    if not os.path.isdir(directory):
        raise TransferError(Reason.INVALID_OPTIONS, f"--credentials-dir {directory} is not a directory")
    paths = {name: os.path.join(directory, name) for name in CREDENTIALS}
    return {
        # Secret templates often leave an optional key blank.
        name: read_secret(path, "credentials file", Reason.STORE_FORBIDDEN, allows_blank=True)
        for name, path in paths.items()
        if os.path.exists(path)
    }


def usable_credentials(
    url: str, scheme: str, variables: Mapping[str, str], *, uses_workload_identity: bool = False
) -> dict[str, str]:
    """Return the variables to use, without BOMs and line endings. Raises TransferError."""
    given = {name: strip_bom_and_newline(value) for name, value in variables.items()}
    present = {name for name, value in given.items() if value.strip(" \t?")}  # "?" is an empty SAS token
    groups = (WORKLOAD_IDENTITY if uses_workload_identity else NEEDED)[scheme]
    group = next((group for group in groups if present.issuperset(group)), None)
    if group is None:
        names = ", or ".join(" and ".join(group) for group in groups)
        hint = f". {CHECK_BINDING}" if uses_workload_identity else ""
        raise TransferError(Reason.STORE_FORBIDDEN, f"{url}: no credentials: {names} must be set{hint}")
    chosen = {name: given[name] for name in (*group, *OPTIONAL.get(scheme, ())) if name in present}
    for name, value in chosen.items():
        if problem := _problem(name, value):
            raise TransferError(Reason.STORE_FORBIDDEN, f"{url}: {name} {problem}")
        if name.endswith("_TOKEN_FILE"):
            check_library_file(value, "web identity token file", allows_bom=False)
    return chosen


def _problem(name: str, value: str) -> str:
    if os.fsencode(value).startswith(UTF16_BOMS):
        return "was set from a UTF-16 file: save that file as UTF-8"
    if name == GOOGLE_KEY:
        return "" if _is_json_object(value) else "must hold the contents of a service account's JSON key file"
    if not value.isprintable():
        return "contains a line break, a control character or invalid UTF-8: set it to the bare value"
    return ""


def _is_json_object(text: str) -> bool:
    try:
        return isinstance(json.loads(text.encode()), dict)
    except ValueError, RecursionError:
        return False
