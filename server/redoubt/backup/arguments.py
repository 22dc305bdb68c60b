"""The command-line options of `redoubt-backup`.

An invalid value is a usage error (exit code 2) before any work starts. `program.py` runs the commands.
"""

from __future__ import annotations

import argparse
from typing import Any, Final

from redoubt.backup.archive.ownership import NO_OWNER, Owner, parse_owner
from redoubt.backup.stores.buckets import TIMEOUT_S
from redoubt.backup.times import parse_duration, parse_time
from redoubt.persist.codec.formats import FORMATS, NEWEST
from redoubt.toolkit.transfer.errors import EXIT_CODES
from redoubt.toolkit.transfer.login_options import add_login
from redoubt.toolkit.transfer.monitoring import add_monitoring
from redoubt.toolkit.transfer.option_aliases import add_renamed
from redoubt.version import REDOUBT_VERSION

UNITS: Final = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30}
IDENTITY_LENGTH_MAX: Final = 400
DURATION_S_MAX: Final = 100 * 365 * 86400
"""Much longer durations overflow the timeouts of threads and sockets."""


def parser() -> argparse.ArgumentParser:
    """Build the parser for all commands."""
    root = argparse.ArgumentParser(
        prog="redoubt-backup",
        description="Back up a Redoubt cluster or server, archive its writes for point-in-time recovery "
        "(PITR), and restore it to any number of shards.",
        epilog=EXIT_CODES,
    )
    root.add_argument("--version", action="version", version=f"redoubt-backup {REDOUBT_VERSION}")
    verbs = root.add_subparsers(title="commands", dest="verb", required=True, metavar="COMMAND")
    _add_create(verbs)
    _verb(verbs, "list", "list the backups in the store, and the recoverable ranges of its archives")
    about = "check a backup's checksums and load its data into a temporary server"
    _add_renames(_named(_verb(verbs, "verify", about)))
    _add_archive(verbs)
    _add_restore(verbs)
    for name in ("export", "open"):  # `open` is the former name.
        about = "write the RDB file of one shard to standard output"
        export = _named(_verb(verbs, name, about, is_listed=name == "export"))
        export.add_argument("--shard", type=int, default=0, metavar="N", help="shard number (default: 0)")
        export.add_argument(
            "--rdb-format",
            choices=[one for one in FORMATS if one != NEWEST.name],
            help="convert the file for this server (default: write the file as stored)",
        )
    _named(_verb(verbs, "delete", "delete a backup or an archive timeline from the store"))
    prune = _verb(verbs, "prune", "delete several backups, and only warn about those that cannot be deleted")
    prune.add_argument("names", nargs="+", metavar="NAME", help="name of a backup, which may be gone already")
    about = "generate an encryption key and print it"
    verbs.add_parser("key", help=about, description=_sentence(about)).set_defaults(json=False, report="")
    return root


def _add_create(verbs: Any) -> None:
    verb = _verb(verbs, "create", "back up a running cluster or server")
    add = verb.add_argument
    add("--from", dest="source", required=True, metavar="HOST:PORT", help="any node of the source")
    add("--name", help="name of the backup (default: the current UTC time, such as 20260131T120000Z)")
    about = "maximum bytes per second to read from all servers together, such as 50M (default: no limit)"
    add("--bandwidth", type=_rate, default=0, metavar="BYTES", help=about)
    about = "idempotency key: if the backup exists with this id, succeed without creating it again"
    add("--id", default="", help=about)
    add("--verify", action="store_true", help="verify the new backup, as `redoubt-backup verify` does")
    about = "delete this backup after the new one is complete (repeatable)"
    add("--replaces", action="append", metavar="NAME", help=about)
    _add_source_login(verb)


def _add_archive(verbs: Any) -> None:
    verb = _verb(verbs, "archive", "archive every write for point-in-time recovery, until stopped")
    add = verb.add_argument
    about = "one or more nodes of the source"
    add("--from", dest="source", required=True, metavar="HOST:PORT[,...]", help=about)
    about = "interval between uploads of new writes, such as 1s or 1m. This is the RPO (default: 5s)"
    add_renamed(verb, "--upload-interval", "--every", about, type=_interval, default=5.0, metavar="DURATION")
    about = "interval between base backups, such as 12h (default: 1d)"
    add_renamed(
        verb, "--base-backup-interval", "--anew", about, type=_interval, default=86400.0, metavar="DURATION"
    )
    about = "how far back a restore must stay possible, such as 30d (default: see --keep)"
    add("--retention", type=_interval, metavar="DURATION", help=about)
    about = "retention as a number of base backup intervals. Ignored with --retention (default: 7)"
    add("--keep", type=_count, default=7, metavar="N", help=about)
    about = (
        "identity of the source, such as shop/prod. An archiver resumes and deletes only timelines with "
        "its own identity (default: the addresses of --from)"
    )
    add("--source", dest="identity", type=_identity, default="", metavar="NAME", help=about)
    about = "also apply the retention to timelines of older releases, which have no source identity"
    add("--prune-unidentified", action="store_true", help=about)
    about = "resume and prune only the timelines of this owner, whose source was created at that Unix time"
    add("--owner", type=_owner, default=NO_OWNER, metavar="NAME.TIME", help=about)
    _add_source_login(verb)


def _add_source_login(verb: argparse.ArgumentParser) -> None:
    about = "refuse servers that an operator manages as another cluster"
    verb.add_argument("--cluster-id", default="", metavar="ID", help=about)
    add_login(verb)


def _add_restore(verbs: Any) -> None:
    verb = _verb(verbs, "restore", "restore a backup into an empty cluster or server and verify the result")
    add = verb.add_argument
    add("name", nargs="?", default="", metavar="NAME", help="name of the backup (optional with --until)")
    about = (
        "restore an archive as of this time, such as 2026-01-31T14:05:00Z, '2026-01-31 15:05 +01:00', the "
        "output of `date`, @1769868300 or `latest`. A time without a zone is UTC, not local time. Without "
        "NAME, the newest archive that covers the time is used"
    )
    add("--until", type=_time, metavar="TIME", help=about)
    about = "identity of the source whose archive to restore (required if the store has several)"
    add("--source", dest="identity", type=_identity, default="", metavar="NAME", help=about)
    add("--to", dest="target", required=True, metavar="HOST:PORT", help="any node of the target")
    add("--skip-functions", action="store_true", help="restore no function libraries")
    add("--skip-indexes", action="store_true", help="restore no search indexes, as a Redis target requires")
    _add_renames(verb)
    add_login(verb)


def _add_renames(verb: argparse.ArgumentParser) -> None:
    about = "a `rename-command` line of the archive's source, if the source does not record it (repeatable)"
    verb.add_argument("--rename-command", nargs=2, action="append", metavar=("NAME", "NEW-NAME"), help=about)


def _verb(verbs: Any, name: str, text: str, *, is_listed: bool = True) -> argparse.ArgumentParser:
    listing = {"help": text} if is_listed else {}
    verb: argparse.ArgumentParser = verbs.add_parser(
        name, description=_sentence(text), epilog=EXIT_CODES, **listing
    )
    store = verb.add_argument_group("store options")
    add = store.add_argument
    about = "a directory, s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX] or az://CONTAINER[/PREFIX]"
    add("--store", required=True, metavar="LOCATION", help=about)
    about = "URL of an object store other than AWS, Google Cloud or Azure"
    add("--endpoint", default="", metavar="URL", help=about)
    add("--region", default="", help="region of the S3 bucket (default: us-east-1)")
    add("--virtual-hosted", action="store_true", help="use virtual-hosted-style S3 URLs (BUCKET.HOST)")
    add("--store-ca", default="", metavar="FILE", help="CA certificates (PEM) to verify the object store")
    about = "read credentials from files in DIR, named like the environment variables that they replace"
    add("--credentials-dir", default="", metavar="DIR", help=about)
    about = "authenticate with the workload identity of EKS, GKE or Azure instead of static credentials"
    add("--workload-identity", action="store_true", help=about)
    about = f"how long to retry a failing request to a bucket, such as 5m (default: {TIMEOUT_S:.0f}s)"
    add_renamed(
        store, "--store-timeout", "--patience", about, type=_duration, default=TIMEOUT_S, metavar="DURATION"
    )
    add("--key", default="", metavar="FILE", help="encryption key file, created by `redoubt-backup key`")
    add_monitoring(verb)
    verb.add_argument("--json", action="store_true", help="print the result as JSON")
    return verb


def _named(verb: argparse.ArgumentParser) -> argparse.ArgumentParser:
    verb.add_argument("name", metavar="NAME", help="name of the backup")
    return verb


def _sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}."


def _identity(word: str) -> str:
    if not word.isprintable() or len(word) > IDENTITY_LENGTH_MAX or word != word.strip():
        text = (
            f"expected a name of at most {IDENTITY_LENGTH_MAX} characters such as shop/prod, found {word!r}"
        )
        raise argparse.ArgumentTypeError(text)
    return word


def _owner(word: str) -> Owner:
    owner = parse_owner(word)
    if not owner.name:
        raise argparse.ArgumentTypeError("expected a name and a Unix time, such as east.1767225600")
    return owner


def _time(word: str) -> int:
    try:
        return parse_time(word)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _duration(word: str) -> float:
    try:
        seconds = parse_duration(word)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if seconds > DURATION_S_MAX:
        raise argparse.ArgumentTypeError(f"expected a duration of at most 100 years, found {word!r}")
    return seconds


def _interval(word: str) -> float:
    if not (seconds := _duration(word)):
        raise argparse.ArgumentTypeError(f"expected a duration greater than 0, found {word!r}")
    return seconds


def _count(word: str) -> int:
    if not word.isdecimal() or int(word) < 1:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 1, found {word!r}")
    return int(word)


def _rate(word: str) -> int:
    """Parse a number of bytes with an optional suffix K, M or G."""
    unit = UNITS.get(word[-1:].upper())
    try:
        rate = int(word[:-1] if unit else word) * (unit or 1)
    except ValueError:
        rate = 0
    if not 0 < rate < 1 << 63:
        raise argparse.ArgumentTypeError(f"expected bytes per second such as 50M, found {word!r}")
    return rate
