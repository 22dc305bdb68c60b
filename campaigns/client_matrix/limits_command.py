"""Run the clients of the matrix through rolling updates of Valkey, and count the errors of each limit.

    python -m campaigns client-limits [--rounds 40]

The matrix may forgive an error only if Valkey causes it too. The exit code is 1 if a limit never occurred.
Some limits are races, so each round adds clients for the limits that have not occurred yet.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from campaigns.client_matrix.application import PAUSES_S, Application, Cell, Outcome
from campaigns.client_matrix.drivers import LANGUAGES, Driver
from campaigns.client_matrix.matrix import CONNECTS_AT_ONCE, live_through
from campaigns.client_matrix.valkey import Valkey
from campaigns.client_matrix.verdict import LIBRARY_LIMITS, LibraryLimit


def main() -> int:
    """Run the campaign, and return the exit code."""
    parser = argparse.ArgumentParser(description="Check that Valkey needs each limit of the client matrix.")
    parser.add_argument("--rounds", type=int, default=40, help="most rolling updates (default: 40)")
    rounds = parser.parse_args().rounds
    most, missing = Counter[LibraryLimit](), list(LIBRARY_LIMITS)
    with ExitStack() as resources:
        clusters = _Clusters(resources)
        for number in range(1, rounds + 1):
            clusters.add_clients(missing)
            outcomes = clusters.update()
            for limit in LIBRARY_LIMITS:
                most[limit] = max(most[limit], *map(limit.occurrences, outcomes))
            missing = [one for one in missing if not most[one]]
            print(f"Round {number}: {len(missing)} of {len(most)} limits have not occurred.", flush=True)
            if not missing:
                break
    for limit, count in most.items():
        print(f"{limit.library}, {limit.topology}, {limit.pattern}: {count} (allowed: {limit.count_max})")
    return 1 if missing else 0


class _Clusters:
    """One Valkey cluster for each topology and TLS mode that a limit names, and the clients."""

    def __init__(self, resources: ExitStack) -> None:
        directory = Path(resources.enter_context(tempfile.TemporaryDirectory()))
        self._drivers = {
            language: resources.enter_context(closing(Driver(language, (), directory / language)))
            for language in set(LANGUAGES.values())
        }
        kinds = dict.fromkeys((one.topology, one.needs_tls) for one in LIBRARY_LIMITS)
        self._servers = {
            kind: Valkey(f"127.{200 + index}.{os.getpid() % 250}", *kind, directory, resources)
            for index, kind in enumerate(kinds)
        }
        self._clients: dict[Valkey, list[Application]] = {one: [] for one in self._servers.values()}

    def add_clients(self, limits: list[LibraryLimit]) -> None:
        """Add one client for each library and pace of these limits."""
        for limit in limits:
            valkey = self._servers[limit.topology, limit.needs_tls]
            driver = self._drivers[LANGUAGES[limit.library]]
            for pace in limit.paces or PAUSES_S:
                cell = Cell(limit.library, limit.topology, limit.needs_tls, pace)
                self._clients[valkey].append(Application(cell, driver, valkey.settings))

    def update(self) -> list[Outcome]:
        """Update all clusters at once, and return what each client noticed."""
        with ThreadPoolExecutor(CONNECTS_AT_ONCE) as pool:
            list(pool.map(Application.start, [one for clients in self._clients.values() for one in clients]))
        with ThreadPoolExecutor(len(self._clients)) as pool:
            runs = [pool.submit(live_through, clients, one.update) for one, clients in self._clients.items()]
        return [outcome for one in runs for outcome in one.result()]
