"""The command line of `redoubt-follow`.

`start` runs until the cutover or a signal, and resumes after a restart. `status` and `cutover` reach that
process through the target, with the target's password, from any machine.

Exit codes and `--json` work as in `redoubt-backup`. Secrets are never arguments.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, Final
from uuid import uuid4

from redoubt.follow import target_shards
from redoubt.follow.control import ControlKey, control_key_of, fresh_status
from redoubt.follow.cutover import PAUSE_TIMEOUT_MS
from redoubt.follow.fence_record import FenceRecord
from redoubt.follow.follower import Follower
from redoubt.follow.health import LAG_S_MAX, age_of, check_health
from redoubt.follow.settings import Settings
from redoubt.follow.timers import Timers
from redoubt.toolkit.transfer.errors import (
    EXIT_CODES,
    EXIT_TEMPORARY,
    TEMPORARY_REASONS,
    Reason,
    TransferError,
)
from redoubt.toolkit.transfer.formatting import size_text
from redoubt.toolkit.transfer.login_options import add_login, login_of
from redoubt.toolkit.transfer.monitoring import add_monitoring, report, report_error, serve_progress
from redoubt.toolkit.transfer.option_aliases import add_renamed
from redoubt.toolkit.transfer.source import SourceTopology
from redoubt.toolkit.transfer.stop_signals import set_on_signals
from redoubt.version import REDOUBT_VERSION

SWITCH_S: Final = 0.0005
"""The GIL switch interval. The thread that drains the socket must run soon, or the source drops the link."""
CONNECT_S_MAX: Final = 5.0
"""The address of a deleted Pod does not answer at all, and the next address must be tried soon."""
ANSWER_S_MAX: Final = 30.0
WITHDRAWAL_S_MAX: Final = 3.0
POLL_S: Final = 0.05
RENEWAL_S: Final = 1.0
PROGRESS_S: Final = 5.0
OLD_STATUS_S: Final = 1.0
"""`start` reports twice within this time, so `status` prints the age of an older report."""

Outcome = tuple[dict[str, Any], str]  # The JSON result and the text result.


def run(words: list[str], environment: Mapping[str, str]) -> int:
    """Run with these arguments and return the exit code."""
    args = _parser().parse_args(words)
    try:
        outcome, text = VERBS[args.verb](args, environment)
        print(json.dumps(outcome) if args.json else text)
        if args.check or args.max_lag is not None:
            check_health(outcome, LAG_S_MAX if args.max_lag is None else args.max_lag, time.time())
    except TransferError as error:
        report_error(args, error)
        return EXIT_TEMPORARY if error.reason in TEMPORARY_REASONS else 1
    return 0


def _start(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    sys.setswitchinterval(SWITCH_S)
    source = login_of(args, environment, "from_", "REDOUBT_SOURCE_AUTH")
    target = login_of(args, environment)
    source.transfer_connect_timeout_s = target.transfer_connect_timeout_s = CONNECT_S_MAX
    sources = SourceTopology(source, args.source.split(","), args.master_name)
    databases = frozenset(args.databases) if args.databases else None
    addresses, spool = args.target.split(","), args.spool or None
    settings = Settings(sources, addresses, target, databases, args.replace, spool, args.migration_id)
    follower = Follower(settings, lambda line: print(line, file=sys.stderr, flush=True))
    _on_signals(follower.stopped)
    serve_progress(follower.board.read, args)
    status = follower.run()
    report(args, {"reason": "", **status})
    return status, status_text(status)


def _status(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    target = target_shards.connect(login_of(args, environment), args.target.split(","))
    found = fresh_status(control_key_of(target))
    age_s = age_of(found, time.time())
    is_old = age_s >= OLD_STATUS_S and found["step"] != "Done"
    return found, status_text(found) + (f" (as of {age_s:.0f} s ago)" if is_old else "")


def _cutover(args: argparse.Namespace, environment: Mapping[str, str]) -> Outcome:
    control_key = control_key_of(target_shards.connect(login_of(args, environment), args.target.split(",")))
    try:
        outcome = _request_cutover(control_key, args)
    except TransferError as error:
        raise TransferError(error.reason, f"{error}{_fence_warning(control_key)}") from None
    return outcome, cutover_text(args.target, outcome)


def _request_cutover(control_key: ControlKey, args: argparse.Namespace) -> dict[str, Any]:
    if not args.source_lost:  # the status may be old while the source is unreachable
        fresh_status(control_key)
    request_id = str(uuid4())
    request = {
        "id": request_id,
        "holdMs": round(args.pause_timeout * 1000),
        "writersStopped": args.writers_stopped,
        "sourceLost": args.source_lost,
        "unchecked": args.skip_verify,
        "repair": args.repair,
        "ignoredMasters": args.ignore_master,
    }
    interrupted = threading.Event()
    _on_signals(interrupted)
    control_key.request(request)
    outcome = _await_outcome(control_key, request_id, args.pause_timeout, interrupted, args.source_lost)
    if outcome["reason"]:
        raise TransferError(Reason(outcome["reason"]), f"the cutover failed: {outcome['message']}")
    return outcome


def _fence_warning(control_key: ControlKey) -> str:
    """Return the sentences that follow an error if the cutover may have left the source closed."""
    try:
        record = FenceRecord(control_key)
        if record.servers and record.may_have_opened_target():
            return (
                ". An earlier cutover has closed the source, and applications may already use the target. "
                "Keep the source closed. If that cutover was interrupted, `redoubt-follow start` completes it"
            )
        servers = ", ".join(record.servers)
    except TransferError:
        servers = "the target does not answer"
    if not servers:
        return ""
    return (
        f". The source may be closed for writes ({servers}). `redoubt-follow start` reopens the source or "
        "completes the cutover as soon as it runs and reaches both sides. To abandon the migration instead, "
        "stop `start`, and run `CONFIG SET min-replicas-to-write 0` on the source's masters and replicas"
    )


def _await_outcome(
    control_key: ControlKey,
    request_id: str,
    pause_s: float,
    interrupted: threading.Event,
    is_source_lost: bool,
) -> dict[str, Any]:
    """Wait while the comparison makes progress. After a signal, withdraw the request and await the answer."""
    timeout_s = pause_s + ANSWER_S_MAX
    deadline_s = time.monotonic() + timeout_s
    timers, last_at, is_withdrawn = Timers(), None, False
    timers.now("progress", PROGRESS_S)
    found: dict[str, Any] = {}
    while time.monotonic() < deadline_s:
        found = control_key.read()
        outcome: dict[str, Any] = found.get("cutover") or {}
        if outcome.get("id") == request_id:
            return outcome
        comparing = found.get("comparing") or {}
        if interrupted.is_set() and not is_withdrawn:
            control_key.renew(request_id, is_waiting=False)
            is_withdrawn, deadline_s = True, time.monotonic() + pause_s + WITHDRAWAL_S_MAX
        if not is_withdrawn and timers.now("renewal", RENEWAL_S):
            control_key.renew(request_id)
        if (
            is_source_lost
            and found.get("step") == "Refreshing"
            and found["at"] != last_at
            and not is_withdrawn
        ):
            # The snapshots have arrived, so the full sync ends without the source.
            last_at, deadline_s = found["at"], time.monotonic() + timeout_s
        if comparing.get("id") == request_id and found["at"] != last_at:
            last_at, deadline_s = found["at"], time.monotonic() + timeout_s
            if timers.now("progress", PROGRESS_S):
                print(f"compared {comparing['comparedKeys']} keys", file=sys.stderr, flush=True)
        time.sleep(POLL_S)
    control_key.renew(request_id, is_waiting=False)
    why = "interrupted" if is_withdrawn else "`redoubt-follow start` did not answer"
    if found.get("trouble") and not is_withdrawn:
        why += f", and last reported: {found['trouble']}"
    advice = "Check `redoubt-follow status`"
    if is_source_lost and not is_withdrawn:
        advice += ". If `start` is not running, run it as before, even without the source, and try again"
    raise TransferError(Reason.NOT_RUNNING, f"{why}. The request is withdrawn. {advice}")


def _on_signals(event: threading.Event) -> None:
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # Respect nohup.
        numbers.append(signal.SIGHUP)
    set_on_signals(event, numbers)


def cutover_text(target: str, outcome: Mapping[str, Any]) -> str:
    """Describe a successful cutover in one line."""
    words = [f"Cutover to {target} is complete", f"Writes were paused for {outcome['heldMs']} ms"]
    verified = outcome.get("verifiedKeys")
    words.append("The data was not verified" if verified is None else f"{verified} keys verified")
    if outcome.get("repairedKeys"):
        words.append(f"{outcome['repairedKeys']} keys repaired")
    if rounded := outcome.get("roundedKeys"):
        names = ", ".join(rounded["first"])
        words.append(f"Numbers were rounded to 64 bits in {rounded['count']} JSON keys, including {names}")
    if outcome.get("verifiedFunctions") is False:
        words.append("Function libraries were not verified, because the source refuses FUNCTION LIST")
    words += [f"Did not copy {text}" for text in outcome.get("uncopiedIndexes", ())]
    if outcome.get("staleKeys"):
        words.append(f"{outcome['staleKeys']} keys may lack their last writes")
    if "copyAgeSeconds" in outcome:
        words.append(f"The target was last known to be current {outcome['copyAgeSeconds']} s ago")
    if "databases" in outcome:
        words.append(f"Only these databases were copied: {', '.join(map(str, outcome['databases']))}")
    if slots := outcome.get("incompleteSlots"):
        words.append(f"The target may lack keys of the slots {', '.join(slots)}")
    if outcome.get("mixedCopy"):
        words.append("A full sync was interrupted, so some keys are older than others")
    if outcome.get("earlyExpiry"):
        words.append("The target ran without import-mode, so keys may have expired too early")
    if importing := outcome.get("importingReplicas"):
        words.append(f"Could not reach the target's replicas {', '.join(importing)}")
        words.append(
            "If they still run, send them `CONFIG SET import-mode no`, or no key expires after a failover"
        )
    if unclosed := outcome.get("unclosedReplicas"):
        words.append(
            f"Could not close {unclosed['count']} of the source's replicas ({unclosed['firstError']})"
        )
        words.append("Shut down the source now, because a failover would reopen the source for writes")
    if unreachable := outcome.get("unreachableSources"):
        words.append(f"Could not reach the source's servers {', '.join(unreachable)}")
        words.append("If one of them was promoted to master, the target lacks its writes")
    return ". ".join(words) + "."


VERBS: Final[dict[str, Callable[[argparse.Namespace, Mapping[str, str]], Outcome]]] = {
    "start": _start,
    "status": _status,
    "cutover": _cutover,
}


def status_text(status: Mapping[str, Any]) -> str:
    """Describe the status in one line."""
    words = [status["step"]]
    if status.get("keys"):
        words.append(f"{status['keys']} keys copied")
    if status.get("behindBytes") is not None:
        words.append(f"{size_text(status['behindBytes'])} and {status['behindMs']} ms behind")
    if status.get("way") == "passes":
        words.append(
            "using keyspace notifications, because the source does not allow PSYNC or has binary JSON"
        )
    if status.get("keepsExpired") is False:
        words.append("keys may expire too early, because the target has no import-mode")
    if status.get("refusedCommands"):
        words.append(
            f"copying keys for commands that the target refused: {' '.join(status['refusedCommands'])}"
        )
    if status.get("comparing"):
        words.append(f"{status['comparing']['comparedKeys']} keys compared for the cutover")
    if status.get("closedSources"):
        words.append(f"a cutover may have left {' and '.join(status['closedSources'])} closed for writes")
    if status.get("trouble"):
        words.append(status["trouble"])
    if (status.get("cutover") or {}).get("reason"):
        words.append(f"the last cutover failed: {status['cutover']['message']}")
    elif (status.get("cutover") or {}).get("verifiedKeys") is not None:
        words.append(f"{status['cutover']['verifiedKeys']} keys verified")
    return ", ".join(words)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="redoubt-follow",
        description="Migrate a running Redis, Valkey or Redoubt to another server or cluster: copy all keys, "
        "then replicate every later write until the cutover.",
        epilog=EXIT_CODES,
    )
    parser.set_defaults(report="", check=False, max_lag=None)  # Only one command has each of these.
    parser.add_argument("--version", action="version", version=f"redoubt-follow {REDOUBT_VERSION}")
    verbs = parser.add_subparsers(title="commands", dest="verb", required=True, metavar="COMMAND")
    start = _verb(verbs, "start", "copy all keys, then replicate writes until the cutover")
    add = start.add_argument
    add("--from", dest="source", required=True, metavar="HOST:PORT[,...]", help="addresses of the source")
    add(
        "--master-name",
        default="",
        metavar="NAME",
        help="treat the source addresses as Sentinels, and follow the master with this name",
    )
    about = "copy only these databases (default: all)"
    add("--databases", type=_numbers, default=[], metavar="N[,...]", help=about)
    add("--replace", action="store_true", help="delete the target's keys and function libraries first")
    add(
        "--spool",
        default="",
        metavar="DIRECTORY",
        help="directory that buffers the snapshot and the replication stream (default: $TMPDIR or /tmp)",
    )
    about = "identifier of this migration. If the target holds its cutover result, print that and exit with 0"
    add("--migration-id", default="", metavar="ID", help=about)
    add_monitoring(start)
    add_login(start, "from-", "source", "$REDOUBT_SOURCE_AUTH")
    add = _verb(verbs, "status", "show the progress and the replication lag").add_argument
    about = (
        "exit with 0 only if the target is following the source, and with 75 while it copies, waits or lags"
    )
    add("--check", action="store_true", help=about)
    about = f"replication lag above which --check fails. Implies --check (default: {LAG_S_MAX:g})"
    add("--max-lag", type=_seconds, metavar="SECONDS", help=about)
    cutover = _verb(verbs, "cutover", "verify all keys, then switch from the source to the target")
    about = "maximum time for which writes on the source are paused (default: 5)"
    add_renamed(
        cutover,
        "--pause-timeout",
        "--hold",
        about,
        type=float,
        default=PAUSE_TIMEOUT_MS / 1000,
        metavar="SECONDS",
    )
    cutover.add_argument(
        "--writers-stopped",
        action="store_true",
        help="do not pause or close the source. Stop all clients that write to the source first",
    )
    cutover.add_argument(
        "--source-lost",
        action="store_true",
        help="promote the target without the source. Writes that were not replicated are lost",
    )
    add_renamed(cutover, "--skip-verify", "--unchecked", "do not compare the data", action="store_true")
    cutover.add_argument(
        "--repair", action="store_true", help="overwrite or delete target keys that differ from the source"
    )
    about = "detached server of the source whose writes the target does not need. Can be repeated"
    cutover.add_argument("--ignore-master", action="append", default=[], metavar="HOST:PORT", help=about)
    return parser


def _numbers(word: str) -> list[int]:
    numbers = [int(one) for one in word.split(",") if one.isdecimal()]
    if len(numbers) != word.count(",") + 1:
        raise argparse.ArgumentTypeError(f"expected numbers of databases such as 0,3, found {word!r}")
    return numbers


def _seconds(word: str) -> float:
    if not word.replace(".", "", 1).isdecimal():
        raise argparse.ArgumentTypeError(f"expected a number of seconds such as 2.5, found {word!r}")
    return float(word)


def _verb(verbs: Any, name: str, text: str) -> argparse.ArgumentParser:
    verb: argparse.ArgumentParser = verbs.add_parser(
        name, help=text, description=text.capitalize() + ".", epilog=EXIT_CODES
    )
    verb.add_argument(
        "--to",
        dest="target",
        required=True,
        metavar="HOST:PORT[,...]",
        help="addresses of the target",
    )
    verb.add_argument("--json", action="store_true", help="print the result as JSON")
    add_login(verb, side="target")
    return verb


def main() -> int:
    """Run with the arguments and the environment of the process."""
    return run(sys.argv[1:], os.environ)
