"""The options through which the operator watches a command that runs in a Pod.

`--report FILE` receives the result. In a Pod that file is the termination message. `--progress-port` serves
the progress over HTTP.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from redoubt.toolkit.transfer.error_hints import for_kubernetes
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import serve

PORT_MAX: Final = 65535
OPERATOR_REPORT: Final = "/run/redoubt-report"
"""Every operator release passes this path, which identifies the operator's Pods without a new option."""


def add_monitoring(parser: argparse.ArgumentParser) -> None:
    """Add the options to a parser."""
    add = parser.add_argument_group("monitoring options").add_argument
    about = "serve the progress as JSON over HTTP on this port (default: off)"
    add("--progress-port", type=_port, default=0, metavar="PORT", help=about)
    about = "address that the progress port listens on (default: all)"
    add("--progress-host", default="", metavar="HOST", help=about)
    about = "also write the result or the error to this file as JSON"
    add("--report", type=_writable, default="", metavar="FILE", help=about)


def serve_progress(get_status: Callable[[], dict[str, Any]], args: argparse.Namespace) -> None:
    """Start the progress endpoint if --progress-port was given. Raises TransferError."""
    if not args.progress_port:
        return
    try:
        serve(lambda: _with_kubernetes_hints(args, get_status()), args.progress_host, args.progress_port)
    except (OSError, TypeError) as error:  # TypeError: the host name cannot be encoded.
        cause = error.strerror if isinstance(error, OSError) else "invalid host name"
        text = f"progress port {args.progress_host}:{args.progress_port}: {cause}"
        raise TransferError(Reason.INVALID_OPTIONS, text) from None


def report_error(args: argparse.Namespace, error: TransferError) -> None:
    """Print an error, also to the --report file if given."""
    outcome = _with_kubernetes_hints(args, {"reason": str(error.reason), "message": str(error)})
    report(args, outcome)
    sys.stderr.write(f"{outcome['reason']}: {outcome['message']}\n")


def _with_kubernetes_hints(args: argparse.Namespace, fields: dict[str, Any]) -> dict[str, Any]:
    """In the operator's Pods, make the messages name fields of the custom resource instead of options."""
    if args.report != OPERATOR_REPORT:
        return fields
    return {name: for_kubernetes(one) if isinstance(one, str) else one for name, one in fields.items()}


def report(args: argparse.Namespace, outcome: dict[str, Any]) -> None:
    """Write the result if --report was given. A failure is a warning, because the work itself is over."""
    if not args.report:
        return
    try:
        Path(args.report).write_text(json.dumps(outcome), encoding="utf-8")
    except OSError as error:
        sys.stderr.write(f"Warning: cannot write the report to {args.report}: {error.strerror}\n")


def _port(word: str) -> int:
    if not word.isdecimal() or int(word) > PORT_MAX:
        raise argparse.ArgumentTypeError(f"expected a port from 0 to {PORT_MAX}, found {word!r}")
    return int(word)


def _writable(path: str) -> str:
    """Refuse a report file that cannot be written, before any work is done."""
    if not path:
        return path
    directory = os.path.dirname(path) or "."
    if os.path.isdir(path):
        raise argparse.ArgumentTypeError(f"{path} is a directory: name a file")
    if not os.path.isdir(directory):
        raise argparse.ArgumentTypeError(f"cannot write {path}: the directory {directory} does not exist")
    if not os.access(path if os.path.exists(path) else directory, os.W_OK):
        raise argparse.ArgumentTypeError(f"cannot write {path}: permission denied")
    return path
