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
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redoubt.backup.archive import selection
from redoubt.backup.archive.archiver import Archiver
from redoubt.backup.archive.inventory import Timeline, timeline_of
from redoubt.backup.archive.replay import LegacyPoint, point_of
from redoubt.backup.archive.settings import Settings
from redoubt.backup.arguments import parser
from redoubt.backup.create import create
from redoubt.backup.export import export
from redoubt.backup.format import catalogue
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.format.packing import new_key, read_identity, read_recipient, unpack
from redoubt.backup.interrupts import Interrupted, interruptible
from redoubt.backup.listing import listed, summary
from redoubt.backup.restore import restore, verify
from redoubt.backup.restore.restore_point import BackupPoint, RestorePoint, check_identity
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.credentials import read_credentials
from redoubt.backup.stores.store import Store
from redoubt.backup.times import precise_time_text
from redoubt.persist.codec.formats import FORMATS
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError
from redoubt.toolkit.transfer import targets
from redoubt.toolkit.transfer.connections import node_at, transfer_error
from redoubt.toolkit.transfer.errors import EXIT_TEMPORARY, TEMPORARY_REASONS, Reason, TransferError
from redoubt.toolkit.transfer.formatting import size_text, time_text
from redoubt.toolkit.transfer.login_options import login_of
from redoubt.toolkit.transfer.monitoring import report, report_error, serve_progress
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.stop_signals import set_on_signals

Outcome = tuple[dict[str, Any], str]  # The JSON result and the text result.


def run(words: list[str], environment: Mapping[str, str]) -> int:
    """Run with these arguments and return the exit code."""
    args = parser().parse_args(words)
    try:
        outcome, text = _run_command(args, environment)
    except TransferError as error:
        report_error(args, error)
        return EXIT_TEMPORARY if error.reason in TEMPORARY_REASONS else 1
    except BrokenPipeError:
        if VERBS[args.verb] is not _open:
            raise
        _discard_output()  # A reader such as `head` has seen enough of the file.
        return 0
    report(args, {"reason": "", **outcome})
    has_printed_file = VERBS[args.verb] is _open
    if (text or args.json) and not has_printed_file:
        try:
            print(json.dumps(outcome) if args.json else text, flush=True)
        except BrokenPipeError:
            _discard_output()
    return 0


def _discard_output() -> None:
    """Keep the flush at exit from failing on a closed pipe or a full disk."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _run_command(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    """Run the command. Raises TransferError, also if a connection to a server is lost."""
    try:
        return VERBS[args.verb](args, environment)
    except (ClusterError, LinkError) as error:
        raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None


def _create(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    recipient = read_recipient(args.key) if args.key else None
    identity = _identity(args) if args.verify else None
    request = create.BackupRequest(args.name or "", args.id, args.bandwidth, recipient)
    store, progress = _store(args, environment), _progress(args)
    login = replace(login_of(args, environment), cluster_id=args.cluster_id)
    made = create.create(store, login, args.source, request, progress)
    found = summary(made)
    if args.verify:
        with interruptible():
            found["verifiedKeys"] = verify.verify(BackupPoint(store, made, identity, progress), progress).keys
    if args.replaces:
        found["deleted"] = _delete_replaced(store, made.name, args.replaces)
    return found, (
        f"Created backup {made.name}: {_counted(made.keys, 'key')} "
        f"from {_counted(len(made.shards), 'shard')}, "
        f"{size_text(made.rdb_bytes)} stored as {size_text(made.stored_bytes)}, "
        f"snapshots started within {made.spread_ms} ms"
        + (f", {_counted(found['verifiedKeys'], 'key')} verified" if args.verify else "")
    )


def _delete_replaced(store: Store, made: str, names: list[str]) -> list[str]:
    """Delete backups other than `made`, and return their names. A failure is only a warning."""
    deleted = []
    for name in names:
        try:
            if name != made:
                catalogue.delete(store, name, create.log)
                deleted.append(name)
        except TransferError as error:
            print(f"Warning: cannot delete {name}: {error}", file=sys.stderr)
    return deleted


def _list(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    return listed(_store(args, environment))


def _verify(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store, identity, progress = _store(args, environment), _identity(args), _progress(args)
    manifest = catalogue.manifest_of(store, args.name)
    timeline = timeline_of(store, manifest)
    if timeline is not None and timeline.damage:
        raise TransferError(Reason.BACKUP_DAMAGED, timeline.damage)
    with interruptible():
        keys = verify.verify(BackupPoint(store, manifest, identity, progress), progress).keys
        outcome = {"name": manifest.name, "verifiedKeys": keys}
        text = (
            f"Verified {manifest.name} as of {precise_time_text(manifest.created_at_ms)} (UTC): the "
            f"checksums match, and a temporary server loaded {_counted(keys, 'key')}."
        )
        if timeline is None or not timeline.ranges:
            return outcome, text
        point = point_of(store, timeline, timeline.until_ms, identity)
        point.renames = _renames(args)
        point.check_all()
        keys, until = verify.verify(point, progress).keys, precise_time_text(point.time_ms)
    text += f" Its logs are readable until {until}, and replaying them gave {_counted(keys, 'key')}."
    return outcome | {"verifiedUntil": until, "verifiedKeysUntil": keys} | _warning(point), text


def _archive(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    addresses = [address.strip() for address in args.source.split(",")]
    login = replace(login_of(args, environment), cluster_id=args.cluster_id)
    for address in addresses:
        node_at(login, address, Reason.INVALID_OPTIONS)
    settings = Settings(
        args.identity or ",".join(sorted(addresses)),
        addresses,
        login,
        args.upload_interval,
        args.base_backup_interval,
        args.retention or args.keep * args.base_backup_interval,
        args.prune_unidentified,
        read_recipient(args.key) if args.key else None,
        args.owner,
    )
    archiver = Archiver(_store(args, environment), settings, create.log)
    # The last upload can wait for a failing store. A second signal ends the process, which is safe.
    set_on_signals(archiver.stopped, (signal.SIGTERM, signal.SIGINT), repeat_kills=True)
    serve_progress(archiver.status, args)
    name, until_ms = archiver.run()
    return {"name": name, "source": settings.source, "archivedUntil": time_text(until_ms)}, ""


def _renames(args: argparse.Namespace) -> dict[str, str]:
    return {name.lower(): new_name for name, new_name in args.rename_command or ()}


def _restore_point(
    args: argparse.Namespace, store: Store, progress: Progress
) -> tuple[Manifest, RestorePoint, Timeline | None]:
    """Select the restore point. Also return its (base) backup and its timeline, if any."""
    identity = _identity(args)
    if args.until is not None:
        timeline, time_ms = selection.select(store, args.name, args.identity, args.until)
        point = point_of(store, timeline, time_ms, identity)
        point.renames = _renames(args)
        if not args.name and timeline.source:
            listed = catalogue.backups(store).backups
            point.candidates |= {
                one.name for one in listed if one.is_archive and one.source == timeline.source
            }
        return timeline.manifest, point, timeline
    if not args.name:
        raise TransferError(Reason.INVALID_OPTIONS, "specify a backup NAME, or a time with --until")
    manifest = catalogue.manifest_of(store, args.name)
    selection.check_source(store, manifest.name, manifest.source, args.identity)
    return manifest, BackupPoint(store, manifest, identity, progress), timeline_of(store, manifest)


def _warning(point: RestorePoint, *others: str) -> dict[str, Any]:
    """Print a legacy restore point's warning and any others, and return them for the JSON result."""
    warnings = [point.warning, *others] if isinstance(point, LegacyPoint) and point.warning else others
    for warning in warnings:
        create.log(f"Warning: {warning}")
    return {"warning": "; ".join(warnings)} if warnings else {}


def _restore(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    progress = _progress(args)
    manifest, point, timeline = _restore_point(args, _store(args, environment), progress)
    target = targets.connect(login_of(args, environment), args.target)
    with interruptible():
        done = restore.restore(
            point, target, progress, skips_indexes=args.skip_indexes, skips_functions=args.skip_functions
        )
    outcome: dict[str, Any] = {
        "name": point.name,
        "source": manifest.source,
        "createdAt": time_text(manifest.created_at_ms),
        "restoredTo": precise_time_text(point.time_ms),
        "restored": done.restored,
        "expired": done.expired,
        "moved": done.moved,
        "empty": done.empty,
        "verifiedKeys": done.verified,
    }
    source = f" of {manifest.source}" if manifest.source else ""
    text = (
        f"Restored {point.name}{source} as of {outcome['restoredTo']} (UTC). "
        f"Verified {_counted(done.verified, 'key')} on {_counted(len(target.masters), 'master')}."
    )
    if expired := done.expired + max(0, done.restored - done.verified):
        text += f" {_counted(expired, 'key')} had expired."
    if args.until is None and timeline is not None and (timeline.ranges or timeline.damage):
        outcome["omittedUntil"] = until = precise_time_text(timeline.until_ms)
        text += (
            f" This is only the base backup. The archived writes from then until {until} are left out: to "
            "include them, restore with --until latest."
        )
    differing = [
        f"the function library {name} differs between shards, and the last shard's version was restored"
        for name in done.differing_libraries
    ]
    return outcome | _warning(point, *differing), text


def _open(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(args, environment)
    manifest = catalogue.manifest_of(store, args.name)
    identity = _identity(args)
    check_identity(store, manifest, identity)
    if not 0 <= args.shard < len(manifest.shards):
        last = len(manifest.shards) - 1
        raise TransferError(
            Reason.INVALID_OPTIONS,
            f"backup {args.name} has no shard {args.shard}. Choose a shard from 0 to {last}",
        )
    stored = partial(unpack, store, manifest.name, manifest.shards[args.shard], identity)
    where = f"{store.url}/{manifest.name}, shard {args.shard}"
    try:
        export(stored, where, sys.stdout.buffer, FORMATS.get(args.rdb_format))
        sys.stdout.buffer.flush()
    except BrokenPipeError:
        raise
    except OSError as error:  # The store raises only TransferError.
        _discard_output()
        text = f"cannot write to standard output: {error.strerror}. The exported file is incomplete"
        raise TransferError(Reason.SPOOL_FULL, text) from None
    return {}, ""


def _delete(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(args, environment)
    if not catalogue.delete(store, args.name, create.log):
        raise TransferError(Reason.BACKUP_MISSING, f"{store.url} has no backup {args.name}")
    return {"name": args.name}, f"Deleted {args.name}"


def _prune(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    store = _store(args, environment)
    deleted = _delete_replaced(store, "", args.names)
    if not deleted:
        raise TransferError(Reason.STORE_FAILED, f"no backup was deleted from {store.url}")
    return {"deleted": deleted}, f"Deleted {', '.join(deleted)}"


def _key(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    key = new_key()
    return {"key": key}, key.rstrip("\n")


VERBS: Final[dict[str, Callable[[argparse.Namespace, Mapping[str, str]], Outcome]]] = {
    "create": _create,
    "list": _list,
    "verify": _verify,
    "archive": _archive,
    "restore": _restore,
    "export": _open,
    "open": _open,
    "delete": _delete,
    "prune": _prune,
    "key": _key,
}


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def _progress(args: argparse.Namespace) -> Progress:
    progress = Progress()
    serve_progress(progress.counts, args)
    return progress


def _identity(args: argparse.Namespace) -> Any:
    return read_identity(args.key) if args.key else None


def _store(args: argparse.Namespace, environment: Mapping[str, str]) -> Store:
    credentials = partial(read_credentials, args.credentials_dir, environment)
    return Store(
        StoreOptions(
            args.store,
            args.endpoint,
            args.region,
            args.virtual_hosted,
            args.store_ca,
            credentials(),
            args.store_timeout,
            args.workload_identity,
        ),
        credentials if args.credentials_dir and args.verb == "archive" else None,
    )


def main() -> int:
    """Run with the arguments and the environment of the process."""
    try:
        return run(sys.argv[1:], os.environ)
    except KeyboardInterrupt:
        return 130
    except Interrupted as interrupted:
        return 128 + interrupted.number
    except BrokenPipeError:  # A closed pipe interrupted the work, or the report of its failure.
        _discard_output()
        return 128 + signal.SIGPIPE
