"""Inject random faults and spec changes under load, and check the client history.

Each round applies a fault, a change or both from `chaos_actions.py`. The cluster must then settle, and the
history of the register clients must be linearizable.

A write that a replica confirmed through WAIT must survive every action. A write that only the master
acknowledged must survive the actions that leave the master's node and network intact. Each round uses new
keys. The confirmed keys are read again at the end of the run.

In a synchronous run, no client sends WAIT. Every acknowledged write must survive every action, and every key
is read again at the end.

After each round, the cluster's archive is restored to a random recoverable time in that round. At the end, it
is restored to random times in the whole run. `checkers/restores.py` checks the results.

Throughout, `truth/` checks that the status and the alerts agree with an independent client. Some rounds are
followed by a calm period, in which every report of a problem must end.

One seed determines all rounds. Each round has its own random generator, so its outcome does not affect the
next round's actions, and a run can start at the round in which another run failed.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from random import Random
from typing import Final

from campaigns.chaos_actions import ChaosActions
from campaigns.chaos_options import ChaosOptions
from campaigns.checkers.linearizability import check_linearizability, unanswered
from campaigns.checkers.restores import Restores
from campaigns.injector import SETTLE_LIMIT_S
from campaigns.truth import verdict
from campaigns.truth.recorder import Recorder
from campaigns.workloads.ledger import Ledger
from campaigns.workloads.operations import Address, SingleAttemptClient
from campaigns.workloads.registers import Operation, RegisterClient
from devcluster.deployment import Deployment
from testbed.archive_store import ArchiveStore
from testbed.prometheus import shipped_rules

CLIENTS: Final = 4  # Per kind: with WAIT and without.
KEYS: Final = 12  # Per kind and round.
WARMUP_S: Final = 1.0
CALM_S: Final = verdict.CALM_S + verdict.BLIP_S
CALM_EVERY: Final = 4  # Rounds.
REFRESH_INTERVAL_S: Final = 0.5
TRANSIENT_ERRORS: Final = (RuntimeError, OSError, KeyError)
"""Errors from a busy API server, or from reading an object that is being recreated."""


class Chaos:
    """A chaos run on one cluster. `violations` lists every guarantee that did not hold."""

    def __init__(
        self, deployment: Deployment, random: Random, store: ArchiveStore, options: ChaosOptions
    ) -> None:
        """Prepare a run. Raise ValueError if the options select an unknown action or no field."""
        self._deployment = deployment
        self._random = random
        self._options = options
        self._store = store
        self.truth = Recorder(deployment, shipped_rules(options.checkout))
        self._actions = ChaosActions(deployment, self.truth, options)
        for name in options.actions:
            self._actions.named(name)
        if options.fields and not self._actions.fields_left:
            raise ValueError(f"No free-text field matches {' or '.join(options.fields)}. Try 'spec.auth.*'.")
        self._uses_wait = not options.is_synchronous
        self.restores = Restores(deployment, store)
        self._members: tuple[Address, ...] = ()
        self._password = ""
        self._clients: list[RegisterClient] = []
        self._kept: dict[str, str | None] = {}  # The last values of the confirmed keys.
        self._unanswered: dict[str, set[str | None]] = {}  # Writes that may still be applied, by key.
        self._ended = threading.Event()
        self.round = 0
        self.operations = 0
        self.violations: list[str] = []

    def run(self, duration_s: float, log: Callable[[str], None], first_round: int = 1) -> None:
        """Create the cluster and run rounds until `duration_s` is over.

        At least one round runs, and one for each selected action and field. Rounds before `first_round`
        consume their random numbers but do not run.
        """
        self._store.install(self._deployment)
        log(f"     0 s  persistence: {self._actions.create(self._random, self._store.spec)}")
        self._deployment.wait_ready()
        self._deployment.wait_settled(SETTLE_LIMIT_S)
        self._store.wait_past(self._deployment, time.time(), SETTLE_LIMIT_S)
        self._refresh_endpoints()
        refresher = threading.Thread(target=self._refresh_loop, daemon=True)
        refresher.start()
        try:
            with self.truth.recording(lambda: self._password):
                self._run_rounds(duration_s, log, first_round)
        except TimeoutError as error:
            self.violations.append(str(error))
        finally:
            self._actions.revert_all()
            self._ended.set()
            refresher.join()
        self.violations[:0] = self.truth.violations()

    def _run_rounds(self, duration_s: float, log: Callable[[str], None], first_round: int) -> None:
        began, began_s = time.monotonic(), time.time()
        last_required = first_round + max(len(self._options.actions), 1) - 1
        while self.round < last_required or self._has_rounds_left(duration_s - (time.monotonic() - began)):
            self.round += 1
            random = Random(self._random.random())
            if self.round < first_round:
                continue
            at_s = time.monotonic() - began
            self.truth.is_provoked = True
            log(f"{at_s:6.0f} s  round {self.round}: {self._one_round(random)}")
            if self.violations or self.truth.violations():
                return
            self.truth.is_provoked = False
            if self.round % CALM_EVERY == 0 and not self._options.fields:
                self._stay_calm()
        self._check_final_values()
        for _ in range(self._options.final_restores):
            log(f"whole run: {self._check_restore(self._random, began_s, time.time())}")
        self._stay_calm()

    def _has_rounds_left(self, left_s: float) -> bool:
        return bool(self._actions.fields_left) if self._options.fields else left_s > 0

    def _stay_calm(self) -> None:
        """Leave the cluster alone until it has been well for so long that the truth check applies."""
        if self._options.has_calm_periods:
            self._deployment.wait_until(
                lambda: self.truth.calm_s() >= CALM_S, SETTLE_LIMIT_S, f"all is well for {CALM_S:.0f} s"
            )

    def _one_round(self, random: Random) -> str:
        self._deployment.forget_password()  # The previous round may have rotated the password.
        actions = self._actions.draw(self.round, random)
        began, began_s = time.monotonic(), time.time()
        self._start_clients(random)
        sender = SingleAttemptClient(lambda: self._members, lambda: self._password)
        try:
            with Ledger(f"ledger:{self.round}", sender, waits_for_replica=self._uses_wait) as ledger:
                time.sleep(WARMUP_S)
                summaries = [f"{action.name}: {action.do()}" for action in actions]
                self._deployment.wait_until(self._is_settled, SETTLE_LIMIT_S, "the cluster is stable")
                took_s = time.monotonic() - began - WARMUP_S
                time.sleep(WARMUP_S)
        except TimeoutError as error:
            summary = f"{', '.join(action.name for action in actions)}: {error}"
            self.violations.append(f"{summary}\nlast seen: {self._deployment.resource().get('status')}")
            return summary
        finally:
            for client in self._clients:
                client.stop()
        ended_s = time.time()
        is_all_kept = not self._uses_wait or all(action.keeps_acknowledged for action in actions)
        count = self._check_history(" and ".join(action.name for action in actions), is_all_kept)
        if not self._uses_wait:
            self._kept |= {one.key: one.value for one in ledger.history if one.returned_ns is not None}
        self.restores.record(ledger.history, is_kept=True)
        restored = self._check_restore(random, began_s, ended_s)
        return f"{'; '.join(summaries)}; settled after {took_s:.1f} s, {count} operations; {restored}"

    def _check_restore(self, random: Random, from_s: float, until_s: float) -> str:
        """Wait until the archive has passed a period, and check a restore to a time in that period."""
        self._store.wait_past(self._deployment, until_s, SETTLE_LIMIT_S)
        known = len(self.restores.violations)
        summary = self.restores.check(random, from_s, until_s)
        self.violations += self.restores.violations[known:]
        return summary

    def _is_settled(self) -> bool:
        try:
            self._actions.follow_hints()
            return self._deployment.is_settled() and all(is_reached() for is_reached in self._actions.goals)
        except TRANSIENT_ERRORS:
            return False

    # --- Clients ----------------------------------------------------------------------------------------

    def _start_clients(self, random: Random) -> None:
        self._clients = [
            RegisterClient(
                number,
                lambda waits_for_replica=number % 2 == 0: self._keys(waits_for_replica),  # type: ignore[misc]
                SingleAttemptClient(lambda: self._members, lambda: self._password),
                Random(random.random()),
                waits_for_replica=self._uses_wait and number % 2 == 0,
                pause_s=self._options.pause_s,
                read_command=self._options.read_command,
            )
            for number in range(2 * CLIENTS)
        ]
        for client in self._clients:
            client.start()

    def _keys(self, waits_for_replica: bool) -> Sequence[str]:
        kind = "confirmed" if waits_for_replica else "acknowledged"
        return [f"{kind}:{self.round}:{number}" for number in range(KEYS)]

    def _check_history(self, label: str, is_all_kept: bool) -> int:
        """Read every key once more, check the round's history, and return the number of operations."""
        last = self._reader()
        for waits_for_replica in (True, False):
            for key in self._keys(waits_for_replica):
                self._read(last, key)
        last.stop()
        self._kept |= {
            one.key: one.value
            for one in last.history
            if not self._uses_wait or one.key.startswith("confirmed")
        }
        history: list[Operation] = [one for client in [*self._clients, last] for one in client.history]
        self._unanswered |= unanswered(history)
        self.operations += len(history)
        checked = [one for one in history if is_all_kept or one.key.startswith("confirmed")]
        self.restores.record(checked, is_kept=True)
        if not is_all_kept:
            self.restores.record(
                (one for one in history if one.key.startswith("acknowledged")), is_kept=False
            )
        self.violations += [
            f"{label}: {finding}" for finding in check_linearizability(checked, self._options.visualizations)
        ]
        return len(history)

    def _reader(self) -> RegisterClient:
        sender = SingleAttemptClient(lambda: self._members, lambda: self._password)
        return RegisterClient(
            2 * CLIENTS,
            list,
            sender,
            Random(0),
            waits_for_replica=self._uses_wait,
            read_command=self._options.read_command,
        )

    def _read(self, reader: RegisterClient, key: str) -> None:
        self._deployment.wait_until(lambda: reader.read(key), SETTLE_LIMIT_S, f"{key} can be read")

    def _check_final_values(self) -> None:
        """Check that no confirmed write was lost in a later round.

        An unanswered write may have been applied since. The client's kernel keeps retransmitting to a
        partitioned member after the client has timed out.
        """
        reader = self._reader()
        for key, value in self._kept.items():
            self._read(reader, key)
            if (now := reader.history[-1].value) != value and now not in self._unanswered.get(key, ()):
                self.violations.append(f"{key} was {value} and is {now} at the end")

    def _refresh_loop(self) -> None:
        while not self._ended.wait(REFRESH_INTERVAL_S):
            with suppress(*TRANSIENT_ERRORS):
                self._refresh_endpoints()

    def _refresh_endpoints(self) -> None:
        """Refresh the member addresses and the password, as applications do from DNS and Secrets."""
        self._members = tuple(self._deployment.addresses())
        self._password = self._deployment.read_secret(f"{self._deployment.name}-auth")["password"].decode()
