"""The server log, in Redis's format: pid:role date time level message.

    1:M 23 Nov 2026 16:14:00.123 * Server initialized

`log-format` selects Valkey's JSON or logfmt lines instead.

All modules use the standard logger `redoubt`. Its levels map to Redis's four symbols: `.` debug, `-` verbose,
`*` notice and `#` warning. The hot path does not log.

A log file that was moved (logrotate) or removed is recreated at the next line, and a truncated file continues
at its new end. Redis gets the same effect by opening the file for every line. With `syslog-enabled`, each
line also goes to syslog. An interpreter crash writes its traceback to the log.
"""

from __future__ import annotations

import faulthandler
import json
import logging
import os
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.config.config import Config

# Redis's extra level, between DEBUG and INFO.
VERBOSE: Final = 15
STANDARD_OUTPUT: Final = 1
STANDARD_ERROR: Final = 2
LEVELS: Final = {
    "debug": logging.DEBUG,
    "verbose": VERBOSE,
    "notice": logging.INFO,
    "warning": logging.WARNING,
    "nothing": logging.CRITICAL + 1,
}
# The symbols of the legacy format, from the lowest level up.
SIGNS: Final = {"debug": ".", "verbose": "-", "notice": "*", "warning": "#"}


class RedisFormatter(logging.Formatter):
    """Formats records as Redis does, or in one of Valkey's structured formats."""

    def __init__(self, config: Config) -> None:
        super().__init__()
        self.config = config
        self.role: Callable[[], str] = lambda: "M"

    def format(self, record: logging.LogRecord) -> str:
        level = "debug"
        for name in SIGNS:
            if record.levelno >= LEVELS[name]:
                level = name
        text = record.getMessage()
        if record.exc_info:
            text += "\n" + self.formatException(record.exc_info)
        pid, at = os.getpid(), self.timestamp(record)
        if self.config.log_format == "legacy":
            return f"{pid}:{self.role()} {at} {SIGNS[level]} {text}"
        role = "replica" if self.role() == "S" else "primary"
        if self.config.log_format == "logfmt":
            return f'pid={pid} role={role} timestamp="{at}" level={level} message={json.dumps(text)}'
        fields = {"pid": pid, "role": role, "timestamp": at, "level": level, "message": text}
        return json.dumps(fields, separators=(",", ":"))

    def timestamp(self, record: logging.LogRecord) -> str:
        """Format the record's time as log-timestamp-format says."""
        local, milliseconds = time.localtime(record.created), f"{int(record.msecs):03d}"
        if self.config.log_timestamp_format == "milliseconds":
            return f"{int(record.created)}{milliseconds}"
        if self.config.log_timestamp_format == "iso8601":
            zone = time.strftime("%z", local)
            return f"{time.strftime('%Y-%m-%dT%H:%M:%S', local)}.{milliseconds}{zone[:3]}:{zone[3:]}"
        return f"{time.strftime('%d %b %Y %H:%M:%S', local)}.{milliseconds}"


class LogFile(logging.Handler):
    """Appends to whichever file is currently at a path."""

    def __init__(self, path: str) -> None:
        super().__init__()
        self.path = os.path.abspath(path)
        self.descriptor = open_to_append(self.path)
        self.last_error = ""

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record. A full disk loses the line but does not stop the server."""
        self.follow_path()
        self.write(self.format(record))

    def write(self, line: str) -> None:
        try:
            os.write(self.descriptor, f"{line}\n".encode("utf-8", "backslashreplace"))
        except OSError as error:
            self.report_error(f"Can't write to the log file '{self.path}': {error.strerror}")

    def follow_path(self) -> None:
        """Reopen the path if it names a different file. On failure, keep the old file."""
        try:
            if is_same_file(self.descriptor, self.path):
                return
            descriptor = open_to_append(self.path)
        except OSError as error:
            text = f"Can't reopen the log file '{self.path}': {error.strerror}"
            if self.report_error(text):
                self.write(self.format(logging.LogRecord("", logging.WARNING, "", 0, text, None, None)))
            return
        # Keep the descriptor number, because faulthandler writes to it.
        os.dup2(descriptor, self.descriptor, inheritable=False)
        os.close(descriptor)
        self.last_error = ""

    def report_error(self, text: str) -> bool:
        """Write an error to stderr unless it repeats the last error. Return whether it was new."""
        if text == self.last_error:
            return False
        self.last_error = text
        try:
            os.write(STANDARD_ERROR, f"{text}\n".encode())
        except OSError:
            pass  # stderr is unavailable too
        return True


def open_to_append(path: str) -> int:
    """Open or create a log file in append mode."""
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o644)


def is_same_file(descriptor: int, path: str) -> bool:
    """Return whether `path` still names the open file."""
    try:
        found = os.stat(path)
    except FileNotFoundError:
        return False
    return os.path.samestat(found, os.fstat(descriptor))


class Log:
    """A handle to the configured log."""

    def __init__(self, logger: logging.Logger, formatter: RedisFormatter) -> None:
        self.logger = logger
        self.formatter = formatter

    def set_role(self, role: Callable[[], str]) -> None:
        """Set the function that supplies the role letter of each line."""
        self.formatter.role = role

    def write(self, message: str, *words: object) -> None:
        """Log at level notice."""
        self.logger.info(message, *words)

    def warn(self, message: str, *words: object) -> None:
        """Log at level warning."""
        self.logger.warning(message, *words)


def open_log(config: Config) -> Log:
    """Configure the log and follow changes of `loglevel`. Raise OSError if the file cannot be opened."""
    handler: logging.Handler = logging.StreamHandler(sys.stdout)
    descriptor = STANDARD_OUTPUT
    if config.logfile:
        handler = file = LogFile(config.logfile)
        descriptor = file.descriptor
    # A closed stdout must not cause a traceback for every line.
    logging.raiseExceptions = False
    formatter = RedisFormatter(config)
    handler.setFormatter(formatter)
    logger = logging.getLogger("redoubt")
    logger.addHandler(handler)
    logger.propagate = False
    logging.getLogger("asyncio").addHandler(handler)  # reports exceptions in event-loop callbacks
    if config.syslog_enabled:
        from redoubt.runtime.system.syslog import SYSTEM_LOG, SystemLog

        try:
            logger.addHandler(SystemLog(config.syslog_ident, config.syslog_facility))
        except OSError as error:
            logger.warning("Can't connect to syslog at %s: %s", SYSTEM_LOG, error.strerror)

    def apply_level() -> str:
        logger.setLevel(LEVELS[config.loglevel])
        return ""

    def apply_crash_log() -> str:
        if config.crash_log_enabled:
            faulthandler.enable(descriptor)
        else:
            faulthandler.disable()
        return ""

    apply_level()
    config.on_change("loglevel", apply_level)
    apply_crash_log()
    config.on_change("crash-log-enabled", apply_crash_log)
    return Log(logger, formatter)
