"""The `redoubt-server` program: reads the configuration, creates the node and the runtime, and serves.

    redoubt-server [file.conf | -] [--directive word ...] ...

As with redis-server, a startup error exits with status 1. Configuration errors go to standard error, and
later errors go to the log. The process stays in the foreground unless `daemonize yes` is set.
"""

from __future__ import annotations

import asyncio
import os
import sys
from contextlib import closing
from random import Random, SystemRandom
from typing import Final

import uvloop

from redoubt.access.users import UsersError
from redoubt.build import BUILD, optimization, source_revision
from redoubt.cluster.model.nodes_conf import CorruptNodes
from redoubt.command_table.declare import ORIGINALS, rename
from redoubt.config import file as config_file
from redoubt.config.config import Config, ConfigError
from redoubt.node import Node
from redoubt.persist.replay.errors import FILES_DAMAGED
from redoubt.runtime.busy.clients import BusyService
from redoubt.runtime.clock import Clock
from redoubt.runtime.files.leftovers import remove_leftovers
from redoubt.runtime.loop import Runtime
from redoubt.runtime.monotonic import clock_us
from redoubt.runtime.net.sockets import ListenError
from redoubt.runtime.process import RunningProcess
from redoubt.runtime.system import limits, logfile
from redoubt.runtime.system.audit_file import AuditFile
from redoubt.runtime.system.cgroup import Cgroup
from redoubt.runtime.system.config_source import find_files, read_text
from redoubt.runtime.system.directory import follow_dir
from redoubt.runtime.system.file_locks import lock_files
from redoubt.runtime.system.member_file import read_trust
from redoubt.runtime.system.password_files import watch_password_files
from redoubt.runtime.system.service import Service
from redoubt.runtime.system.supervisor import Supervisor, daemonize
from redoubt.runtime.system.thp_switch import THP_SWITCH
from redoubt.runtime.system.workers import NoThreads, start_workers
from redoubt.runtime.tls.context import TlsError
from redoubt.version import REDOUBT_VERSION

USAGE: Final = """\
Usage: redoubt-server [CONFIG_FILE | -] [--DIRECTIVE VALUE ...] ...

Run Redoubt, a Redis-compatible server.

Arguments:
  CONFIG_FILE          Configuration file in redis.conf format.
  -                    Read the configuration from standard input.

Options:
  --DIRECTIVE VALUE    Set a configuration directive. Overrides the file.
  -v, --version        Print the version and exit.
  -h, --help           Print this help and exit.

Examples:
  redoubt-server --port 7777
  redoubt-server --port 7777 --replicaof 127.0.0.1 8888
  redoubt-server /etc/redoubt.conf --loglevel verbose

All directives are listed in docs/reference/configuration.md.
"""
INTERPRETED_WARNING: Final = (
    "WARNING: This server is interpreted. It needs several times the CPU and memory of the compiled build, "
    "and its Lua lacks the security patches of that build. "
    "To get the compiled build, install a release wheel, or install a C compiler and the Python headers and "
    f"run 'REDOUBT_MYPYC=1 {sys.executable} -m pip install --force-reinstall --no-cache-dir .' "
    "in Redoubt's source directory. "
    "In a checkout, run 'make compiled' and use .venv-compiled/bin/redoubt-server."
)


def main(damage_path: str = "") -> int:
    """Run the server with the arguments of the process.

    The scratch server of `redoubt-backup` has a `damage_path`, which receives the cause if the data files are
    damaged. That server serves no users, so it does not warn that it is interpreted.
    """
    arguments = sys.argv[1:]
    if arguments and arguments[0] in ("-v", "--version"):
        print(version_line())
        return 0
    if arguments and arguments[0] in ("-h", "--help"):
        print(USAGE, end="")
        return 0
    config = Config(read_text, find_files)
    try:
        config_file.load(config, arguments, [row.name for row in ORIGINALS.values()])
    except config_file.FatalConfigError as error:
        print(error.text, file=sys.stderr)
        return 1
    if config.command_names:
        rename(config.command_names)
    return serve(config, damage_path)


def version_line() -> str:
    """Return what --version prints. Scripts rely on `build` being the last field."""
    level = f" optimization={optimization()}" if optimization() else ""
    return f"Redoubt server v={REDOUBT_VERSION} sha={source_revision()}{level} build={BUILD}"


def serve(config: Config, damage_path: str) -> int:
    """Create the node and the runtime, and return the exit status when the node exits."""
    # `dir` becomes absolute so that derived paths stay valid, and current so that relative paths start there.
    config.dir = os.path.abspath(config.dir)
    config.file_path = "" if config.file_path in ("", "-") else os.path.abspath(config.file_path)
    config.requirepass_file = config.requirepass_file and os.path.abspath(config.requirepass_file)
    config.site_password_file = config.site_password_file and os.path.abspath(config.site_password_file)
    config.masterauth_file = config.masterauth_file and os.path.abspath(config.masterauth_file)
    try:
        os.chdir(config.dir)
    except OSError as error:
        print(f"Can't chdir to '{config.dir}': {error.strerror}", file=sys.stderr)
        return 1
    try:
        log = logfile.open_log(config)
    except OSError as error:
        print(f"Can't open the log file '{config.logfile}': {error.strerror}", file=sys.stderr)
        return 1
    supervisor = Supervisor(config.supervised, os.environ)
    is_daemon = config.daemonize == "yes" and not supervisor.kind
    if is_daemon:
        daemonize()
    if config.maxmemory == 0 and config.maxmemory_container_percent:
        with closing(Cgroup()) as cgroup:
            config.maxmemory = cgroup.limit_bytes() * config.maxmemory_container_percent // 100
    log.write("Redoubt is starting: version=%s, build=%s, pid=%d", REDOUBT_VERSION, BUILD, os.getpid())
    if BUILD == "interpreted" and not damage_path:
        log.warn("%s", INTERPRETED_WARNING)
    if too_few := limits.fit_open_files(config):
        log.warn("%s Exiting.", too_few)
        return 1
    follow_dir(config)
    if conflict := lock_files(config):
        log.warn("Cannot start, because %s. Exiting.", conflict)
        return 1
    remove_leftovers(config)
    limits.follow_maxclients(config)
    limits.warn_of_settings(config)
    watch_password_files(config)
    THP_SWITCH.configure(config.disable_thp)
    try:
        workers = start_workers()
    except NoThreads:
        log.warn("Cannot start any worker thread. Increase the process limit ('ulimit -u'). Exiting.")
        return 1
    loop = uvloop.new_event_loop()
    loop.set_default_executor(workers)
    asyncio.set_event_loop(loop)
    clock = Clock()
    try:
        node = Node(config, Random(SystemRandom().getrandbits(128)), clock.now_ms(), clock_us)
    except (UsersError, ConfigError) as refused:
        log.warn("%s", refused.text)
        return 1
    process = RunningProcess()
    node.state.process = process
    node.state.trust = read_trust(os.environ)
    if reason := node.governor.limit_error():
        log.warn("%s. Exiting.", reason)
        return 1
    log.set_role(lambda: "S" if node.state.replication.is_replica else "M")
    runtime = Runtime(node, loop, clock)
    process.busy = BusyService(runtime)
    if not start(runtime, config, log):
        return 1
    runtime.attach_service(Service(node.state, supervisor, runtime.own_files), is_daemon)
    return run(runtime, damage_path)


def run(runtime: Runtime, damage_path: str) -> int:
    """Serve until the node exits, and return the exit status."""
    code = runtime.run()
    runtime.node.state.audit.close()
    if damage_path and runtime.damage:
        with open(damage_path, "w", encoding="utf-8", errors="replace") as file:
            file.write(runtime.damage)
    return code


def start(runtime: Runtime, config: Config, log: logfile.Log) -> bool:
    """Start serving. On failure, log the reason and return False."""
    try:
        runtime.node.state.audit = AuditFile(config.audit_log_file)
    except OSError as unopened:
        log.warn("Can't open the audit log '%s': %s. Exiting.", config.audit_log_file, unopened.strerror)
        return False
    try:
        runtime.start(read_nodes_conf(config))
    except CorruptNodes as corrupt:
        path = config.cluster_config_file
        log.warn(
            "Unrecoverable error: corrupted cluster config file '%s': %s %s", path, corrupt, FILES_DAMAGED
        )
        return False
    except TlsError as unusable:
        log.warn("Failed to configure TLS: %s. Exiting.", unusable)
        return False
    except ListenError as error:
        log.warn("Warning: %s", error)
        kind = "TLS" if error.port and error.port == config.tls_port else "TCP"
        log.warn("Failed listening on port %d (%s), aborting.", error.port or config.port, kind)
        return False
    if config.port or not config.tls_port:
        log.write("Server initialized, listening on port %d", config.port)
    if config.tls_port:
        log.write("Listening for TLS connections on port %d", config.tls_port)
    return True


def read_nodes_conf(config: Config) -> bytes:
    """Return the content of the cluster config file, or b"" if there is none."""
    if not config.cluster_enabled:
        return b""
    try:
        with open(config.cluster_config_file, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return b""


if __name__ == "__main__":
    sys.exit(main())
