"""The words of `redoubt-backup`: its verbs, what each takes, and how times and rates are read.

Used by `program.py`, which does what they say.
"""

from __future__ import annotations

import argparse
from typing import Any, Final

from redoubt.backup.buckets import FORMS, PATIENCE_S
from redoubt.backup.logins import add_login
from redoubt.backup.times import parse_time
from redoubt.backup.watching import add_watching
from redoubt.version import REDOUBT_VERSION

UNITS: Final = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30}


def parser() -> argparse.ArgumentParser:
    """Make the parser of all verbs."""
    words = argparse.ArgumentParser(
        prog="redoubt-backup",
        description="Back up a Redoubt cluster, and restore it to any number of shards.",
    )
    words.add_argument("--version", action="version", version=f"redoubt-backup {REDOUBT_VERSION}")
    verbs = words.add_subparsers(dest="verb", required=True, metavar="VERB")
    made = _verb(verbs, "create", "copy the data of a running cluster or server into the store")
    made.add_argument("--from", dest="source", required=True, metavar="HOST:PORT", help="any of its members")
    made.add_argument("--name", help="name of the backup (default: the time, as 20260131T120000Z)")
    made.add_argument(
        "--bandwidth",
        type=_rate,
        default=0,
        metavar="BYTES",
        help="most that is read from all servers together in a second, such as 50M (default: no limit)",
    )
    made.add_argument("--id", default="", help="asked again with the same id, the backup is not made twice")
    made.add_argument("--verify", action="store_true", help="verify it at once, as `redoubt-backup verify`")
    made.add_argument(
        "--replaces", action="append", metavar="NAME", help="a backup to delete when this one is done"
    )
    add_login(made)
    _verb(verbs, "list", "list the backups of the store")
    _named(_verb(verbs, "verify", "check a backup: its checksums, then its keys in a throw-away server"))
    kept = _verb(verbs, "archive", "copy all data, and then every write, until it is told to end")
    kept.add_argument("--from", dest="source", required=True, metavar="HOST:PORT[,...]", help="some members")
    kept.add_argument(
        "--every",
        type=float,
        default=5.0,
        metavar="SECONDS",
        help="how late writes may come (default: 5)",
    )
    kept.add_argument(
        "--anew", type=float, default=86400.0, metavar="SECONDS", help="begin anew then (default: a day)"
    )
    kept.add_argument(
        "--keep", type=int, default=7, metavar="N", help="how many such copies stay (default: 7)"
    )
    add_login(kept)
    back = _verb(verbs, "restore", "bring a backup into an empty cluster or server")
    back.add_argument("name", nargs="?", default="", metavar="NAME", help="name of the backup")
    back.add_argument(
        "--until",
        type=_time,
        metavar="TIME",
        help="as all was at 2026-01-31T14:05:00Z, by an archive; without NAME the newest that has it",
    )
    back.add_argument("--to", dest="target", required=True, metavar="HOST:PORT", help="any of its members")
    add_login(back)
    opened = _named(_verb(verbs, "open", "write the RDB file of one shard to standard output"))
    opened.add_argument("--shard", type=int, default=0, metavar="N", help="which one (default: 0)")
    _named(_verb(verbs, "delete", "delete a backup"))
    key = verbs.add_parser("key", help="make a key for encrypted backups")
    key.set_defaults(json=False, report="")
    return words


def _verb(verbs: Any, name: str, text: str) -> argparse.ArgumentParser:
    verb: argparse.ArgumentParser = verbs.add_parser(name, help=text, description=text.capitalize() + ".")
    add = verb.add_argument
    add("--store", required=True, metavar="PLACE", help=f"a directory, or {FORMS}")
    add("--endpoint", default="", metavar="URL", help="of a bucket that is not at Amazon, Google or Azure")
    add("--region", default="", help="of a bucket of S3 (default: us-east-1)")
    add("--virtual-hosted", action="store_true", help="the bucket stands in the endpoint's host name")
    add("--store-ca", default="", metavar="FILE", help="authorities of the store's certificate (PEM)")
    patience = f"how long a store may fail before the work is given up (default: {PATIENCE_S:.0f})"
    add("--patience", type=float, default=PATIENCE_S, metavar="SECONDS", help=patience)
    add("--key", default="", metavar="FILE", help="key file of encrypted backups; see `redoubt-backup key`")
    add_watching(verb)
    add("--json", action="store_true", help="print the outcome as JSON")
    return verb


def _named(verb: argparse.ArgumentParser) -> argparse.ArgumentParser:
    verb.add_argument("name", metavar="NAME", help="name of the backup")
    return verb


def _time(word: str) -> int:
    try:
        return parse_time(word)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _rate(word: str) -> int:
    """Read a number of bytes with K, M or G behind it."""
    unit = UNITS.get(word[-1:].upper())
    try:
        rate = int(word[:-1] if unit else word) * (unit or 1)
    except ValueError:
        rate = 0
    if rate <= 0:
        raise argparse.ArgumentTypeError(f"expected bytes in a second such as 50M, found {word!r}")
    return rate
