"""The entry point of `kubectl redoubt`, which connects and dispatches to the subcommands.

A failure prints one line to standard error and exits with status 1. A usage error exits with status 2.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import time
from pathlib import Path

from rich.console import Console
from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl import operations, report, rotation
from redoubt_operator.kubectl.arguments import MUTATING_VERBS, read_arguments
from redoubt_operator.kubectl.backup import begin_backup, follow_backup
from redoubt_operator.kubectl.backup_list import backups_page, read_backups
from redoubt_operator.kubectl.cluster_document import format_cluster, format_clusters
from redoubt_operator.kubectl.cluster_list import list_page
from redoubt_operator.kubectl.cluster_page import page
from redoubt_operator.kubectl.cluster_snapshot import read_snapshot
from redoubt_operator.kubectl.cluster_watch import watch_cluster
from redoubt_operator.kubectl.clusters import NoSuchCluster, check_names, list_clusters, read_cluster
from redoubt_operator.kubectl.completion import COMPLETE
from redoubt_operator.kubectl.completion import main as complete
from redoubt_operator.kubectl.event_log import FOLLOW_EVERY_S, read_events, show_events
from redoubt_operator.kubectl.explanation import explain
from redoubt_operator.kubectl.kept_copies import copies_of, copies_page, discard_copy, fetch_copy
from redoubt_operator.kubectl.kubeconfig import KubeconfigError, connect
from redoubt_operator.kubectl.memory.command import show_memory
from redoubt_operator.kubectl.operations import Outcome, Refused
from redoubt_operator.kubectl.passthrough import connect_command, cutover_command, kubectl, show_console
from redoubt_operator.kubectl.pause import set_paused
from redoubt_operator.kubectl.promotion import Promotion, promote
from redoubt_operator.kubectl.restart import restart
from redoubt_operator.kubectl.restore import RestoreOptions, begin_restore, follow_restore
from redoubt_operator.kubectl.staleness import operator_warning
from redoubt_operator.kubectl.terminal import open_console, print_lines, width_of
from redoubt_operator.kubectl.top import Scraper, show_top, table
from redoubt_operator.kubectl.top_users import UserScraper, user_table
from redoubt_operator.kubectl.untrusted_text import readable


def main() -> None:
    """Run `kubectl-redoubt` with the process's arguments."""
    if sys.argv[1:2] == [COMPLETE]:
        complete(sys.argv[2:])
        return
    options = read_arguments()
    try:
        command = asyncio.run(_run(options))
        if command:
            os.execv(command[0], command)
    except KeyboardInterrupt:
        # kubectl also exits with 1 when a watch is interrupted.
        is_mutating = options.verb in MUTATING_VERBS
        sys.exit("kubectl redoubt: interrupted. A submitted request still runs" if is_mutating else 1)
    except ApiError as error:
        sys.exit(f"kubectl redoubt: {readable(_describe(error))}")
    except (KubeconfigError, NoSuchCluster, Refused) as error:
        sys.exit(f"kubectl redoubt: {readable(str(error))}")


def _describe(error: ApiError) -> str:
    if error.is_kind_unknown:
        return "the RedoubtCluster CRD is not installed. Install the operator first"
    return f"cannot reach the API server: {error.message}" if error.status == 0 else str(error)


async def _run(options: argparse.Namespace) -> list[str]:
    """Run a subcommand. Return a command line to exec, or an empty list."""
    if options.verb == "check":
        # Only this command needs the whole planner, which is slow to import.
        from redoubt_operator.kubectl.check.command import check

        await check(options, open_console())
        return []
    connection = await connect(options.kubeconfig, options.context)
    namespace = options.namespace or connection.namespace
    console = open_console()
    try:
        check_names(namespace, options.name)
        if options.verb == "why":
            await _explain(connection.kube, namespace, options.name, console)
        elif options.verb == "events":
            every_s = FOLLOW_EVERY_S if options.watch else None
            await show_events(connection.kube, namespace, options.name, console, every_s)
        elif options.verb == "top":
            await _show_top(connection.kube, "" if options.all_namespaces else namespace, options, console)
        elif options.verb == "memory":
            await show_memory(connection.kube, namespace, options, console)
        elif options.verb == "selftest":
            await _selftest(connection.kube, namespace, options)
        elif options.verb == "console":
            place = f"#{namespace}/{options.name}" if options.name else ""
            await show_console(connection.kube, kubectl(options), options.operator_namespace, place, console)
        elif options.verb == "connect":
            manifest = await read_cluster(connection.kube, namespace, options.name)
            return await connect_command(connection.kube, kubectl(options), manifest, options.command)
        elif options.verb == "cutover":
            manifest = await read_cluster(connection.kube, namespace, options.name)
            return [*kubectl(options), *cutover_command(manifest, options)]
        elif options.verb == "backups":
            await _list_backups(connection.kube, namespace, options.name, console)
        elif options.verb == "copies":
            await _handle_copies(connection.kube, namespace, options, console)
        elif options.verb == "report":
            console.out(await _report(connection.kube, namespace, options.name, options.file))
        elif options.verb in MUTATING_VERBS:
            await _operate(connection.kube, namespace, options, console)
        elif options.name is None:
            await _show_all(connection.kube, "" if options.all_namespaces else namespace, options, console)
        elif options.watch:
            await watch_cluster(connection.kube, namespace, options.name, console)
        elif options.output:
            console.out(format_cluster(await read_cluster(connection.kube, namespace, options.name)))
        else:
            snapshot = await read_snapshot(connection.kube, namespace, options.name)
            print_lines(console, page(snapshot, width_of(console)))
        await _warn_if_stale(connection.kube, options)
    finally:
        await connection.kube.close()
    return []


async def _selftest(kube: Kube, namespace: str, options: argparse.Namespace) -> None:
    # The schema and the Pod builders are slow to import.
    from redoubt_operator.kubectl.selftest.command import selftest
    from redoubt_operator.kubectl.selftest.temporary_spec import read_own_spec, temporary_spec

    own = None if options.file is None else read_own_spec(options.file)
    spec = temporary_spec(own, options.storage_class)
    await selftest(kube, namespace, spec, options.timeout, is_json=bool(options.output))


async def _warn_if_stale(kube: Kube, options: argparse.Namespace) -> None:
    """Warn after output that comes from the status. The page of one cluster has its own warning."""
    needs_check = options.verb == "why" or (options.verb == "status" and (options.output or not options.name))
    if needs_check and (warning := await operator_warning(kube)):
        sys.stderr.write(f"{warning}\n")


async def _show_all(kube: Kube, namespace: str, options: argparse.Namespace, console: Console) -> None:
    """List clusters. An empty list is not an error, and writes nothing to standard output."""
    manifests = await list_clusters(kube, namespace)
    if options.output:
        console.out(format_clusters(manifests))
    elif manifests:
        print_lines(console, list_page(manifests, not namespace, width_of(console)))
    else:
        where = f"in namespace {namespace}" if namespace else "in any namespace"
        sys.stderr.write(f"No RedoubtClusters found {where}.\n")


async def _show_top(kube: Kube, namespace: str, options: argparse.Namespace, console: Console) -> None:
    async def read() -> list[Json]:
        if options.name is not None:
            return [await read_cluster(kube, namespace, options.name)]
        return await list_clusters(kube, namespace)

    if options.users:
        await show_top(
            UserScraper(kube, read).scrape, user_table, console, options.sort, is_live=options.watch
        )
    else:
        await show_top(Scraper(kube, read).scrape, table, console, options.sort, is_live=options.watch)


async def _list_backups(kube: Kube, namespace: str, name: str, console: Console) -> None:
    """List backups. An empty list is not an error, and writes nothing to standard output."""
    rows = await read_backups(kube, namespace, name)
    if rows:
        print_lines(console, backups_page(rows, width_of(console)))
    else:
        sys.stderr.write(f"No backups of {name} found in namespace {namespace}.\n")


async def _handle_copies(kube: Kube, namespace: str, options: argparse.Namespace, console: Console) -> None:
    """Fetch, discard or list kept copies. An empty list writes nothing to standard output."""
    manifest = await read_cluster(kube, namespace, options.name)
    if options.fetch is not None:
        console.out(fetch_copy(kubectl(options), manifest, options.fetch))
    elif options.discard is not None:
        console.out(await discard_copy(kube, kubectl(options), manifest, options.discard))
    elif copies := copies_of(manifest):
        print_lines(console, copies_page(copies, width_of(console)))
    else:
        sys.stderr.write(f"{options.name} has no kept copies.\n")


async def _explain(kube: Kube, namespace: str, name: str, console: Console) -> None:
    """Print the explanation, even if the user may not list Events."""
    manifest = await read_cluster(kube, namespace, name)
    unread = []
    try:
        events = await read_events(kube, namespace, name)
    except ApiError as error:
        events, unread = [], [Text(readable(f"Cannot list Events: {error}"))]
    lines = explain(manifest, events, time.time(), width_of(console))
    print_lines(console, [*lines, *unread])


async def _report(kube: Kube, namespace: str, name: str, file: str | None) -> str:
    """Write the report archive, and return a message about its path and completeness. Raises Refused."""
    began = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    path = Path(file or f"{name}-report-{began}.tar.gz")
    files = await report.collect(kube, namespace, name)
    try:
        report.write_archive(files, f"{name}-report", path)
    except OSError as error:
        raise Refused(f"cannot write the report: {error}") from error
    lacks = f" Some data could not be collected: see {report.NOT_READ}." if report.NOT_READ in files else ""
    return f"Wrote {len(files)} files to {path}.{lacks}"


async def _operate(kube: Kube, namespace: str, options: argparse.Namespace, console: Console) -> None:
    """Run a mutating subcommand and print its result. Raises Refused."""
    if options.verb == "rotate":
        outcome = await rotation.rotate(kube, namespace, options.name, options.user)
    elif options.verb == "backup":
        outcome = await follow_backup(
            kube, namespace, await begin_backup(kube, namespace, options.name), _print_progress
        )
    elif options.verb == "promote":
        timeout_s = None if options.no_wait else options.timeout
        wanted = Promotion(namespace, options.name, options.force, timeout_s, options.accept_stale)
        outcome = await promote(kube, wanted, _print_progress)
    elif options.verb == "restart":
        timeout_s = None if options.no_wait else options.timeout
        outcome = await restart(kube, namespace, options.name, timeout_s, _print_progress)
    elif options.verb in ("pause", "resume"):
        timeout_s = None if options.no_wait else options.timeout
        outcome = await set_paused(
            kube, namespace, options.name, timeout_s, is_paused=options.verb == "pause"
        )
    elif options.verb == "restore":
        outcome = await _restore(kube, namespace, options)
    else:
        await read_cluster(kube, namespace, options.name)  # Report a wrong name as other commands do.
        token = str(time.time_ns())
        is_switchover = options.verb == "switchover"
        operation = (
            operations.switchover(options.where, token) if is_switchover else operations.rebalance(token)
        )
        outcome = await operations.submit(kube, namespace, options.name, operation)
    if not outcome.is_success:
        raise Refused(outcome.text)
    for line in (outcome.text, *outcome.details):
        console.out(readable(line))


async def _restore(kube: Kube, namespace: str, options: argparse.Namespace) -> Outcome:
    check_names(namespace, options.new)
    wanted = RestoreOptions(options.backup, options.time, options.shards, options.unchecked)
    await begin_restore(kube, namespace, options.name, options.new, wanted, _print_progress)
    return await follow_restore(kube, namespace, options.new, _print_progress)


def _print_progress(line: str) -> None:
    """Print a progress line to standard error."""
    sys.stderr.write(f"{readable(line)}\n")


if __name__ == "__main__":
    main()
