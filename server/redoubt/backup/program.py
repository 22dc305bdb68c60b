"""The commands of `redoubt-backup`.

Results go to standard output, as text or with `--json` as one JSON object. Errors go to standard error.
Exit codes: 0 success, 1 permanent failure, 2 invalid command line, 75 (EX_TEMPFAIL) temporary failure.
`--report FILE` also receives the result. In a Pod that file is the termination message for the operator.

Secrets are never arguments: passwords and keys come from files or from the environment.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from redoubt.backup import archive, catalogue, create, replay, restore, targets, verify
from redoubt.backup.arguments import parser
from redoubt.backup.buckets import CREDENTIALS, StoreOptions
from redoubt.backup.errors import MAY_PASS, PASSING, Reason, TransferError
from redoubt.backup.interrupts import Interrupted, interruptible
from redoubt.backup.links import told
from redoubt.backup.logins import login_of
from redoubt.backup.manifest import Manifest
from redoubt.backup.origins import Sources
from redoubt.backup.packing import new_key, read_identity, read_recipient, unpack
from redoubt.backup.progress import Progress
from redoubt.backup.restore_point import BackupPoint, RestorePoint, check_identity
from redoubt.backup.stores import Store
from redoubt.backup.tables import backup_lines, size_text, time_text
from redoubt.backup.times import precise_time_text
from redoubt.backup.watching import report, show
from redoubt.cli.cluster_nodes import ClusterError
from redoubt.cli.connection import LinkError

Outcome = tuple[dict[str, Any], str]  # The JSON result and the text result.


def run(words: list[str], environment: Mapping[str, str]) -> int:
    """Run with these arguments; return the exit code."""
    given = parser().parse_args(words)
    try:
        outcome, text = _done(given, environment)
    except TransferError as error:
        report(given, {"reason": str(error.reason), "message": str(error)})
        print(f"{error.reason}: {error}", file=sys.stderr)
        return MAY_PASS if error.reason in PASSING else 1
    report(given, {"reason": "", **outcome})
    if text or given.json:
        print(json.dumps(outcome) if given.json else text)
    return 0


def _done(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    """Run the command. Raises TransferError, also if a connection to a server is lost."""
    try:
        return VERBS[given.verb](given, environment)
    except (ClusterError, LinkError) as error:
        raise told(error, Reason.SOURCE_UNAVAILABLE) from None


def _create(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    recipient = read_recipient(given.key) if given.key else None
    identity = _identity(given) if given.verify else None
    order = create.Order(given.name or "", given.id, given.bandwidth, recipient)
    store, progress = _store(given, environment), _progress(given)
    made = create.create(store, login_of(given, environment), given.source, order, progress)
    found = summary(made)
    if given.verify:
        with interruptible():
            found["verifiedKeys"] = verify.verify(BackupPoint(store, made, identity, progress), progress).keys
    if given.replaces:
        found["deleted"] = _replaced(store, made.name, given.replaces)
    return found, (
        f"{made.name}: {_counted(made.keys, 'key')} from {_counted(len(made.shards), 'shard')}, "
        f"{size_text(made.rdb_bytes)} stored as {size_text(made.stored_bytes)}, "
        f"snapshots started within {made.spread_ms} ms"
    )


def _replaced(store: Store, made: str, names: list[str]) -> list[str]:
    """Delete the backups that the new one replaces and return their names. A failure is only a warning."""
    deleted = []
    for name in names:
        try:
            if name != made:
                catalogue.delete(store, name, create.log)
                deleted.append(name)
        except TransferError as error:
            print(f"Warning: cannot delete {name}: {error}", file=sys.stderr)
    return deleted


def _list(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(given, environment)
    listing = catalogue.backups(store)
    found, unfinished = listing.backups, listing.unfinished
    for message in listing.damaged.values():
        create.log(f"Warning: {message}")
    until = {one.name: time_text(last) for one in found if (last := archive.archived_until(store, one.name))}
    rows = [summary(one) | ({"archivedUntil": until[one.name]} if one.name in until else {}) for one in found]
    return {"backups": rows, "unfinished": unfinished}, "\n".join(backup_lines(found, until, unfinished))


def _verify(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(given, environment)
    manifest = catalogue.manifest_of(store, given.name)
    progress = _progress(given)
    point = BackupPoint(store, manifest, _identity(given), progress)
    with interruptible():
        keys = verify.verify(point, progress).keys
    return {"name": point.name, "verifiedKeys": keys}, (
        f"Verified {point.name} as of {precise_time_text(point.time_ms)} (UTC): the checksums of that data "
        f"match, and a scratch server loaded {_counted(keys, 'key')}."
    )


def _archive(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    recipient = read_recipient(given.key) if given.key else None
    settings = archive.Settings(given.every, given.anew, given.keep, recipient)
    sources = Sources(login_of(given, environment), given.source.split(","))

    def say(text: str) -> None:
        print(text, file=sys.stderr, flush=True)

    running = archive.Archive(_store(given, environment), sources, settings, say)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: running.stopped.set())
    show(running.status, given)
    last = running.run()
    return {"name": last.name, "archivedUntil": time_text(last.until_ms)}, ""


def _restore_point(
    given: argparse.Namespace, store: Store, progress: Progress
) -> tuple[Manifest, RestorePoint]:
    """Select the restore point that NAME and --until describe, and return it with its (base) backup."""
    identity = _identity(given)
    if given.until is not None:
        named = [catalogue.manifest_of(store, given.name)] if given.name else catalogue.backups(store).backups
        manifest = replay.chain_at(store, named, given.until)
        return manifest, replay.ArchivePoint(store, manifest, given.until, identity)
    if not given.name:
        raise TransferError(Reason.INVALID_OPTIONS, "specify a backup NAME, or a time with --until")
    manifest = catalogue.manifest_of(store, given.name)
    return manifest, BackupPoint(store, manifest, identity, progress)


def _restore(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    progress = _progress(given)
    manifest, point = _restore_point(given, _store(given, environment), progress)
    target = targets.connect(login_of(given, environment), given.target)
    with interruptible():
        done = restore.restore(point, target, progress)
    outcome = {
        "name": point.name,
        "createdAt": time_text(manifest.created_at_ms),
        "restoredTo": precise_time_text(point.time_ms),
        "restored": done.restored,
        "expired": done.expired,
        "moved": done.moved,
        "empty": done.empty,
        "verifiedKeys": done.verified,
    }
    text = (
        f"Restored {point.name} as of {outcome['restoredTo']} (UTC). "
        f"Verified {_counted(done.verified, 'key')} on {_counted(len(target.masters), 'master')}."
    )
    if expired := done.expired + max(0, done.restored - done.verified):
        text += f" {_counted(expired, 'key')} had expired."
    return outcome, text


def _open(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(given, environment)
    manifest = catalogue.manifest_of(store, given.name)
    identity = _identity(given)
    check_identity(store, manifest, identity)
    if not 0 <= given.shard < len(manifest.shards):
        last = len(manifest.shards) - 1
        raise TransferError(Reason.INVALID_OPTIONS, f"{given.name} has shards 0 to {last}, not {given.shard}")
    unpack(store, manifest.name, manifest.shards[given.shard], identity, sys.stdout.buffer)
    sys.stdout.buffer.flush()
    return {}, ""


def _delete(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(given, environment)
    if not catalogue.delete(store, given.name, create.log):
        raise TransferError(Reason.BACKUP_MISSING, f"{store.url} has no backup {given.name}")
    return {"name": given.name}, f"Deleted {given.name}"


def _key(given: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    key = new_key()
    return {"key": key}, key.rstrip("\n")


VERBS: Final[dict[str, Callable[[argparse.Namespace, Mapping[str, str]], Outcome]]] = {
    "create": _create,
    "list": _list,
    "verify": _verify,
    "archive": _archive,
    "restore": _restore,
    "open": _open,
    "delete": _delete,
    "key": _key,
}


def summary(manifest: Manifest) -> dict[str, Any]:
    """Return the JSON summary of a backup. It must fit in a Pod's termination message."""
    return {
        "name": manifest.name,
        "createdAt": time_text(manifest.created_at_ms),
        "spreadMs": manifest.spread_ms,
        "shards": len(manifest.shards),
        "keys": manifest.keys,
        "bytes": manifest.rdb_bytes,
        "storedBytes": manifest.stored_bytes,
        "encrypted": bool(manifest.encrypted_for),
        "fromMasters": sum(shard.role == "master" for shard in manifest.shards),
    }


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def _progress(given: argparse.Namespace) -> Progress:
    progress = Progress()
    show(progress.counts, given)
    return progress


def _identity(given: argparse.Namespace) -> Any:
    return read_identity(given.key) if given.key else None


def _store(given: argparse.Namespace, environment: Mapping[str, str]) -> Store:
    return Store(
        StoreOptions(
            given.store,
            given.endpoint,
            given.region,
            given.virtual_hosted,
            given.store_ca,
            {name: environment[name] for name in CREDENTIALS if name in environment},
            given.patience,
        )
    )


def main() -> int:
    """Run with the arguments and the environment of the process."""
    try:
        return run(sys.argv[1:], os.environ)
    except KeyboardInterrupt:
        return 130
    except Interrupted as interrupted:
        return 128 + interrupted.number
    except BrokenPipeError:  # The reader of standard output has closed it.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
