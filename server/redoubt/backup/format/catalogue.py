"""Manage the backups of a store: claim a name, list, delete, and clean up after interrupted backups.

The store belongs to the user and may hold other files. Redoubt deletes an object only if both are true:

- Its directory has a valid manifest or a valid ownership marker. `claim` writes the marker first.
- Its name exactly matches a pattern that Redoubt writes.

A deletion removes objects in the reverse order of their creation. An interrupted deletion therefore leaves a
shorter archive, a base backup or an unfinished backup, and never a manifest or checkpoint for missing data.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Final
from uuid import uuid4

from redoubt.backup.format.manifest import MANIFEST, Manifest, read_manifest, seal, unseal
from redoubt.backup.stores.buckets import is_bucket
from redoubt.backup.stores.directories import TEMPORARY
from redoubt.backup.stores.store import Store, now
from redoubt.toolkit.transfer.errors import Reason, TransferError

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,199}")
MARKER: Final = "redoubt-owner.json"
OWNER: Final = "redoubt-backup"
RANGE: Final = re.compile(r"checkpoint-[0-9]{10}\.json|until\.json")
LOG: Final = re.compile(r"log-[0-9]{5}\.[0-9]{10}")
PART: Final = re.compile(r"shard-[0-9]+\.rdb\.zst(\.age)?\.[0-9]{5}")
DELETION_ORDER: Final = (
    RANGE,
    LOG,
    re.compile(re.escape(MANIFEST)),
    PART,
    re.compile(TEMPORARY),
    re.compile(re.escape(MARKER)),
)
# A running backup writes a part every few seconds. After this long its process is gone.
LEFTOVER_AFTER: Final = timedelta(hours=1)

LogLine = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Listing:
    """Redoubt's backups in a store. Other directories do not appear."""

    backups: list[Manifest] = field(default_factory=list)
    """Oldest first."""
    unfinished: list[str] = field(default_factory=list)
    """Names of backups that are being written, or whose creation or deletion was interrupted."""
    damaged: dict[str, str] = field(default_factory=dict)
    """An error message for each backup whose manifest is unreadable or lost."""


def check_name(name: str) -> None:
    """Refuse a name that is not a valid directory in every store. Raises TransferError."""
    if not NAME.fullmatch(name):
        raise TransferError(
            Reason.INVALID_OPTIONS, f"name {name!r}: expected up to 200 letters, digits, dots and dashes"
        )


def manifest_of(store: Store, name: str) -> Manifest:
    """Read the manifest of a backup. Raises TransferError if the backup is missing or damaged."""
    check_name(name)
    manifest = _read(store, name)
    if manifest is not None:
        return manifest
    if _has_logs(_files(store, name)):
        raise TransferError(Reason.BACKUP_DAMAGED, _manifest_lost(store, name))
    raise TransferError(Reason.BACKUP_MISSING, f"{store.url} has no backup {name}")


def backups(store: Store) -> Listing:
    """List the backups. Only a directory without a readable manifest has its objects listed."""
    listing = Listing()
    for name in store.directories():
        try:
            _add(listing, store, name)
        except TransferError as error:
            if error.reason is not Reason.STORE_FORBIDDEN or is_bucket(store.url):
                raise
            if NAME.fullmatch(name):  # Unlike lost+found, this may be another user's backup.
                listing.damaged[name] = str(error)
    listing.backups.sort(key=lambda one: (one.created_at_ms, one.name))
    return listing


def _add(listing: Listing, store: Store, name: str) -> None:
    damage = ""
    try:
        if (manifest := _read(store, name)) is not None:
            listing.backups.append(manifest)
            return
    except TransferError as error:
        if error.reason is not Reason.BACKUP_DAMAGED:
            raise
        damage = str(error)
    files = _files(store, name)
    if not any(file == MARKER or PART.fullmatch(file) or LOG.fullmatch(file) for file in files):
        return
    if not damage and MANIFEST in files and (manifest := _read(store, name)) is not None:
        listing.backups.append(manifest)  # completed between the two requests
    elif damage or _has_logs(files):
        listing.damaged[name] = damage or _manifest_lost(store, name)
    else:
        listing.unfinished.append(name)


def claim(store: Store, name: str, log_line: LogLine, *, exclusive: bool = False) -> bytes:
    """Write the ownership marker of a new backup and return its bytes, which are unique.

    An unfinished backup of the same name is deleted first, unless `exclusive` is set. Raises TransferError
    (BackupExists) if the name is taken, or if files that Redoubt did not write would collide with its own.
    """
    check_name(name)
    files = _files(store, name)
    if files:
        if MANIFEST in files or exclusive or _has_logs(files) or not _is_marked(store, name):
            raise TransferError(
                Reason.BACKUP_EXISTS, f"{store.url}/{name} already contains {files[0]}: choose another name"
            )
        _delete_files(store, name, files, log_line)
    marker = _new_marker()
    store.put(f"{name}/{MARKER}", marker)
    return marker


def holds_claim(store: Store, name: str, marker: bytes) -> bool:
    """Return whether no other process has claimed the name since `claim` returned this marker."""
    return store.get(f"{name}/{MARKER}") == marker


def delete(store: Store, name: str, log_line: LogLine) -> bool:
    """Delete a complete, unfinished or damaged backup. Return False if no such backup exists.

    Raises TransferError, also (BackupDamaged) if nothing proves that Redoubt wrote the objects.
    """
    check_name(name)
    files = _files(store, name)
    if files in ([], [MANIFEST]) and not _has_valid_manifest(store, name):
        return False
    if not _is_marked(store, name):
        if not _has_valid_manifest(store, name):
            raise TransferError(
                Reason.BACKUP_DAMAGED,
                f"{store.url}/{name} has no valid manifest or ownership marker, so Redoubt cannot prove "
                "that it wrote these objects: check and delete them by hand",
            )
        files = _with_proof_last(store, name, files)
    _delete_files(store, name, files, log_line)
    return True


def _with_proof_last(store: Store, name: str, files: list[str]) -> list[str]:
    """Add a marker to a backup that has none, so that an interrupted deletion can be completed."""
    try:
        store.put(f"{name}/{MARKER}", _new_marker())
    except TransferError as error:
        if error.reason not in (Reason.STORE_FULL, Reason.STORE_FORBIDDEN, Reason.BACKUP_EXISTS):
            raise
        # Deleting must work in a full store. The manifest then serves as the proof until the end.
        return [*(file for file in files if file != MANIFEST), MANIFEST]
    return [*files, MARKER]


def remove_leftovers(store: Store, log_line: LogLine) -> list[str]:
    """Delete the unfinished backups of killed processes and return their names. Errors are warnings."""
    removed: list[str] = []
    try:
        names = backups(store).unfinished
    except TransferError as error:
        log_line(f"Warning: cannot look for unfinished backups: {error}")
        return removed
    for name in names:
        try:
            if _is_abandoned(store, name):
                delete(store, name, log_line)
                removed.append(name)
        except TransferError as error:
            log_line(f"Warning: the unfinished backup {name} was not deleted: {error}")
    return removed


def _is_abandoned(store: Store, name: str) -> bool:
    if not NAME.fullmatch(name) or not _is_marked(store, name):
        return False
    return all(
        one.name != f"{name}/{MANIFEST}" and now() - one.changed_at >= LEFTOVER_AFTER
        for one in store.objects(name)
    )


def _read(store: Store, name: str) -> Manifest | None:
    """Read a manifest. The directory decides the name, because the user may have renamed the backup."""
    data = store.get(f"{name}/{MANIFEST}")
    return None if data is None else replace(read_manifest(data, f"{store.url}/{name}"), name=name)


def _files(store: Store, name: str) -> list[str]:
    """List the files of a directory that have one of Redoubt's names, in the order of deletion."""
    files = [one.name.removeprefix(f"{name}/") for one in reversed(store.objects(name))]
    return [file for pattern in DELETION_ORDER for file in files if pattern.fullmatch(file)]


def _delete_files(store: Store, name: str, files: list[str], log_line: LogLine) -> None:
    for file in files:
        store.delete([f"{name}/{file}"])
        log_line(f"Deleted {store.url}/{name}/{file}")


def _has_logs(files: list[str]) -> bool:
    return any(LOG.fullmatch(file) or RANGE.fullmatch(file) for file in files)


def _manifest_lost(store: Store, name: str) -> str:
    return f"{store.url}/{name} is an archive whose {MANIFEST} is missing"


def _new_marker() -> bytes:
    return seal({"owner": OWNER, "claim": uuid4().hex})


def _is_marked(store: Store, name: str) -> bool:
    data = store.get(f"{name}/{MARKER}")
    try:
        return data is not None and unseal(data, MARKER).get("owner") == OWNER
    except TransferError:
        return False


def _has_valid_manifest(store: Store, name: str) -> bool:
    try:
        return _read(store, name) is not None
    except TransferError as error:
        if error.reason is not Reason.BACKUP_DAMAGED:
            raise
        return False
