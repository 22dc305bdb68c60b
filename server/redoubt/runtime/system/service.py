"""Describes the process to the system: pid file, process title, OOM score and supervisor notifications.

These depend on directives, and some also on the node's role and loading state, which each tick checks.
`redoubt.main` creates the `Service` once the server listens. In-process tests run without it.
"""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.runtime.system import process_title
from redoubt.runtime.system.oom_score import CHILD, MASTER, REPLICA, OomScore
from redoubt.runtime.system.own_files import OwnFiles
from redoubt.runtime.system.supervisor import Supervisor

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# Redis: CONFIG_DEFAULT_PID_FILE, for a daemon without `pidfile`.
PID_FILE: Final = "/var/run/redis.pid"
# While the dataset loads, extend systemd's start timeout at this interval, by this amount.
EXTEND_PERIOD_MS: Final = 10_000
EXTEND_TIMEOUT: Final = "EXTEND_TIMEOUT_USEC=60000000"


class Service:
    """The server process as the operating system and its supervisor see it."""

    def __init__(self, state: ServerState, supervisor: Supervisor, own_files: OwnFiles) -> None:
        self.state = state
        self.supervisor = supervisor
        self.own_files = own_files
        self.oom_score = OomScore(state.config)
        self.is_replica = False
        self.is_ready = False
        self.extended_ms = 0

    def begin(self, is_daemon: bool) -> None:
        """Apply the configuration, and follow later changes."""
        config = self.state.config
        if is_daemon and not config.pidfile:
            config.pidfile = PID_FILE
        if config.pidfile:
            self.write_pid(config.pidfile)
        if error := self.show_title():
            log.warning("proc-title-template: %s", error)
        self.apply_oom_score()
        for name in ("proc-title-template", "port", "bind"):
            config.on_change(name, self.show_title)
        config.on_change("oom-score-adj", self.apply_oom_score)
        config.on_change("oom-score-adj-values", self.apply_oom_score)

    def write_pid(self, path: str) -> None:
        """Write the pid file. As in Redis, a failure only logs a warning."""
        try:
            with open(path, "w", encoding="ascii") as file:
                file.write(f"{os.getpid()}\n")
            self.own_files.add(path, "pid")
        except OSError as error:
            log.warning("Failed to write PID file '%s': %s", path, error.strerror)

    def show_title(self) -> str:
        """Set the process title. Return an error text if the template is invalid."""
        config = self.state.config
        title = process_title.expand(config.proc_title_template, process_title.program(), config)
        if title is None:
            return "template format is invalid or contains unknown variables"
        if config.set_proc_title:
            process_title.show(title)
        return ""

    def apply_oom_score(self) -> str:
        """Set the OOM score for the current role. Return an error text if the kernel refuses."""
        self.is_replica = self.state.replication.is_replica
        return self.oom_score.apply(REPLICA if self.is_replica else MASTER)

    def become_child(self) -> None:
        """Set the OOM score and the title of a saving child, and measure its memory. Runs in the child."""
        config = self.state.config
        self.state.process.become_child()
        self.oom_score.apply(CHILD)
        title = process_title.expand(config.proc_title_template, "redoubt-rdb-bgsave", config)
        if title is not None and config.set_proc_title:
            process_title.show(title)

    def tick(self, now_ms: int, is_shutdown_aborted: bool) -> None:
        """Follow role changes, and report loading, readiness or a failed shutdown to the supervisor."""
        if is_shutdown_aborted:
            self.supervisor.notify("STATUS=Errors trying to SHUTDOWN. Check logs.")
        if self.is_replica != self.state.replication.is_replica:
            self.apply_oom_score()
        if self.is_ready:
            return
        if not self.state.gates & GATE_LOADING:
            self.is_ready = True
            log.info("Ready to accept connections")
            self.supervisor.ready("Ready to accept connections")
        elif now_ms - self.extended_ms >= EXTEND_PERIOD_MS:
            self.extended_ms = now_ms
            self.supervisor.notify(EXTEND_TIMEOUT, "STATUS=Loading the dataset")

    def stop(self) -> None:
        """Notify the supervisor that the process is exiting."""
        self.supervisor.notify("STOPPING=1")
