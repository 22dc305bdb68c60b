"""The faults and spec changes that a chaos run applies to a cluster.

Faults kill and freeze processes, delete Pods, lose nodes, partition and slow the network, and fill disks.
`chaos_incidents.py` has the faults with several steps. Changes reshard the cluster, start a rolling update,
switch the persistence mode, and rotate passwords and certificates.
"""

from __future__ import annotations

import secrets
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from random import Random
from typing import Any, Final, NamedTuple

from redis.exceptions import RedisError

from campaigns.chaos_incidents import Incidents
from campaigns.chaos_options import ChaosOptions
from campaigns.injector import Injector, try_inject
from campaigns.spec_mistakes import text_fields
from campaigns.truth.recorder import Recorder
from campaigns.workloads.operations import TIMEOUT_S
from devcluster import commits
from devcluster.deployment import OPERATOR_NAMESPACE, THREE_SHARDS, Deployment
from devcluster.faults import Fault
from devcluster.kubelet.provisioner import LOCAL_CLASS
from devcluster.kubelet.sized_volumes import SIZED_LOCAL_CLASS

SPEC: Final[dict[str, Any]] = {
    "resources": THREE_SHARDS["resources"],
    "tls": {"mode": "Allowed"},
}
STORAGE: Final = {"size": "64Mi", "reclaim": "Delete"}
SHARDS: Final = (3, 4)
MODES: Final = ("none", "rdb", "aof")  # Persistence modes.
BASE_BACKUP_EVERY: Final = "5m"  # A run of an hour starts new timelines and prunes old ones.
REPORT_LIMIT_S: Final = 120  # The operator polls every 5 s, and shares a busy machine.
SLOW_BYTES_PER_S: Final = 100_000
INVALID_SPEC: Final = "an invalid spec"


class Action(NamedTuple):
    """A fault or a change. `do` applies the action and returns a description."""

    name: str
    do: Callable[[], str]
    needs: Fault | None = None
    keeps_acknowledged: bool = True
    """Whether writes that no replica has confirmed must survive the action."""


class ChaosActions:
    """The available actions for one cluster."""

    def __init__(
        self,
        deployment: Deployment,
        truth: Recorder,
        options: ChaosOptions,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._options = options
        self._deployment = deployment
        self._faults = deployment.platform.faults
        self._injector = Injector(deployment, sleep, options.hold_s)
        self._incidents = Incidents(deployment, self._injector, truth)
        self._round = 0
        self._spec: dict[str, Any] = SPEC | {"replicasPerShard": options.replicas}
        self.fields_left = [
            one for one in text_fields() if any(fnmatchcase(one.path, each) for each in options.fields)
        ][::-1]
        """The fields that `options.fields` selects and that have had no mistake yet."""
        self.goals: list[Callable[[], bool]] = []
        """Conditions that must hold at the end of the current round, in addition to a settled cluster."""

    @property
    def faults(self) -> tuple[Action, ...]:
        """Faults of the servers, the operator and the nodes."""
        return (
            Action("a killed master", lambda: self._kill("master"), Fault.KILL),
            Action("a killed replica", lambda: self._kill("replica"), Fault.KILL),
            Action("a frozen master", lambda: self._freeze("master"), Fault.FREEZE),
            Action("a frozen replica", lambda: self._freeze("replica"), Fault.FREEZE),
            Action("a deleted pod", self._delete, Fault.DELETE),
            Action("a killed operator", self._kill_operator, Fault.KILL),
            Action("a frozen operator", self._freeze_operator, Fault.FREEZE),
            Action("a partitioned master", lambda: self._isolate("master"), Fault.ISOLATE, False),
            Action("a partitioned replica", lambda: self._isolate("replica"), Fault.ISOLATE, False),
            Action("a slow network", self._slow, Fault.SLOW, False),
            Action("a full disk", lambda: self._fill_disk(""), Fault.FULL_DISK),
            Action("a lost node", self._lose_node, Fault.LOSE_NODE, False),
            Action("a full disk on a master", lambda: self._fill_disk("master"), Fault.FULL_DISK),
            Action("a damaged volume", self._incidents.damaged_volume, Fault.DAMAGE_FILES),
            Action("a lost node with its volumes", self._incidents.lost_volumes, Fault.LOSE_NODE, False),
            Action("a busy master", lambda: self._incidents.busy_script("master")),
            Action("a busy replica", lambda: self._incidents.busy_script("replica")),
            Action("a slow API server", self._incidents.slow_api, Fault.SLOW_API),
            Action(INVALID_SPEC, self._invalid_spec, Fault.DELETE),
        )

    @property
    def changes(self) -> tuple[Action, ...]:
        """Changes that a user requests."""
        return (
            *(() if self._options.is_replicated else (Action("resharding", self._scale),)),
            Action("a rolling update", self._rolling_update),
            Action("a persistence change", self._persist),
            Action("a password rotation", self._change_password),
            Action("a certificate rotation", self._renew_certificate),
        )

    @property
    def archiver_faults(self) -> tuple[Action, ...]:
        """Faults of the archive Pod."""
        pod, namespace = f"{self._deployment.name}-archive", self._deployment.namespace

        def after_a_pause(fault: Callable[[str, str], None]) -> str:
            self._injector.pause(2.0)
            return f"{pod} {try_inject(lambda: fault(pod, namespace))}".strip()

        return (
            Action("a killed archiver", lambda: after_a_pause(self._faults.kill), Fault.KILL),
            Action("a deleted archiver", lambda: after_a_pause(self._faults.delete), Fault.DELETE),
            Action("a frozen archiver", lambda: f"{pod} {self._frozen(pod, namespace, 8.0)}", Fault.FREEZE),
        )

    def create(self, random: Random, store: Mapping[str, Any] | None = None) -> str:
        """Apply the resource, with an archive in `store` if given. Return the persistence mode."""
        if store is not None:
            self._spec["archive"] = {"store": store, "anew": BASE_BACKUP_EVERY}
        mode = random.choice(MODES)
        mode = self._options.persistence or mode
        if Fault.LOSE_NODE not in self._faults.lacking:  # A single real node lacks these classes.
            can_fill = Fault.FULL_DISK not in self._faults.lacking
            self._spec["storage"] = STORAGE | {"className": SIZED_LOCAL_CLASS if can_fill else LOCAL_CLASS}
        if self._options.commit:
            self._spec["image"] = f"redoubt-server:{commits.TAG}{self._options.commit}"
        layout = {"topology": "Replicated"} if self._options.is_replicated else {"shards": SHARDS[0]}
        self._apply(**layout, **self._persistence(mode))
        return mode

    def draw(self, number: int, random: Random) -> list[Action]:
        """Draw a fault, a change or both. One round in three also has a fault of the archive Pod.

        If the options select actions, the rounds take only those in turn.
        """
        self._round, self._injector.random, self.goals = number, random, []
        if names := self._options.actions:
            return [self.named(names[(number - 1) % len(names)])]
        actions = self._draw_for_servers(random)
        if "archive" in self._spec and random.randrange(3) == 0:
            action = random.choice(self.archiver_faults)
            actions += [] if action.needs in self._faults.lacking else [action]
        return actions

    def named(self, name: str) -> Action:
        """Return an action by its name. Raise ValueError if this run has no such action."""
        actions = (*self.faults, *self.changes, *self.archiver_faults)
        known = {one.name: one for one in actions if one.needs not in self._faults.lacking}
        if name not in known:
            raise ValueError(f"This run has no action {name!r}. Choose from: {', '.join(known)}.")
        return known[name]

    def _draw_for_servers(self, random: Random) -> list[Action]:
        match random.randrange(3):
            case 0:
                return [self._draw_fault(random)]
            case 1:
                return [random.choice(self.changes)]
            case _:
                return [random.choice(self.changes), self._draw_fault(random)]

    def _draw_fault(self, random: Random) -> Action:
        """Draw from all faults. If the platform lacks that fault, take the next supported fault.

        A seed then selects the same faults on every platform, as far as possible.
        """
        first = random.randrange(len(self.faults))
        lacking = self._faults.lacking
        return next(action for action in self.faults[first:] + self.faults if action.needs not in lacking)

    def follow_hints(self) -> None:
        """Perform the repairs that the operator leaves to a person by design."""
        self._incidents.retire_left_volumes()

    def revert_all(self) -> None:
        """Revert every active fault."""
        self._injector.revert_all()

    # --- Faults -----------------------------------------------------------------------------------------

    def _kill(self, role: str) -> str:
        self._injector.pause(2.0)
        pod = self._injector.pod(role)
        return f"{pod} {try_inject(lambda: self._faults.kill(pod, self._deployment.namespace))}".strip()

    def _freeze(self, role: str) -> str:
        pod = self._injector.pod(role)
        return f"{pod} {self._frozen(pod, self._deployment.namespace, 8.0)}"

    def _frozen(self, pod: str, namespace: str, longest_s: float) -> str:
        def thaw() -> None:
            # Failed probes may have killed the container.
            try_inject(lambda: self._faults.thaw(pod, namespace))

        return self._injector.inject_temporarily(
            lambda: self._faults.freeze(pod, namespace), thaw, 0.2, longest_s
        )

    def _delete(self) -> str:
        pod = self._injector.pod()
        return f"{pod} {try_inject(lambda: self._faults.delete(pod, self._deployment.namespace))}".strip()

    def _kill_operator(self) -> str:
        leader = self._deployment.operator_leader()
        if not leader:
            return "no leader"
        return f"{leader} {try_inject(lambda: self._faults.kill(leader, OPERATOR_NAMESPACE))}".strip()

    def _freeze_operator(self) -> str:
        """Freeze the leader, sometimes for so long that the standby takes over the Lease."""
        leader = self._deployment.operator_leader()
        return f"{leader} {self._frozen(leader, OPERATOR_NAMESPACE, 30.0)}" if leader else "no leader"

    def _isolate(self, role: str) -> str:
        pod = self._injector.pod(role)
        done = self._injector.inject_temporarily(
            lambda: self._faults.isolate(pod, self._deployment.namespace), self._faults.heal_network, 0.5, 8.0
        )
        return f"{pod} {done}"

    def _slow(self) -> str:
        pod = self._injector.pod()
        done = self._injector.inject_temporarily(
            lambda: self._faults.slow(pod, SLOW_BYTES_PER_S, self._deployment.namespace),
            self._faults.heal_network,
            2.0,
            8.0,
        )
        return f"{pod} {done}"

    def _lose_node(self) -> str:
        node = self._injector.node()
        done = self._injector.inject_temporarily(
            lambda: self._faults.lose_node(node), lambda: self._faults.restore_node(node), 2.0, 20.0
        )
        return f"{node} {done}"

    def _invalid_spec(self) -> str:
        fields = self.fields_left
        if not self._options.fields:
            # Storage cannot be removed again.
            fields = [one for one in text_fields() if one.names[0] != "storage" or "storage" in self._spec]
            self._injector.random.shuffle(fields)
        return self._incidents.invalid_spec(self._spec, fields)

    def _fill_disk(self, role: str) -> str:
        """Fill a member's volume. The operator must report the failure, and clear it afterwards."""
        pod = self._injector.pod(role)
        self.goals.append(lambda: self._deployment.condition("PersistenceHealthy") == "True")

        def fill() -> None:
            self._faults.fill_disk(pod, self._deployment.namespace)
            if self._spec["persistence"]["mode"] != "none":
                self._save(pod)
                self._deployment.wait_until(
                    lambda: self._is_reported(pod), REPORT_LIMIT_S, f"{pod} is reported"
                )

        return f"{pod} {self._injector.inject_temporarily(fill, self._faults.free_disks, 1.0, 10.0)}"

    def _save(self, pod: str) -> None:
        """Request a snapshot with BGSAVE."""
        if address := self._injector.address(pod):
            with suppress(RedisError, OSError):  # The server has just exited, or is rewriting its AOF.
                self._deployment.client(address).execute_command("BGSAVE")

    def _is_reported(self, pod: str) -> bool:
        """Return whether the operator reports the Pod's write failure, or the Pod is not Ready."""
        status, message = self._deployment.condition_and_message("PersistenceHealthy")
        ready = [
            one["metadata"]["name"]
            for one in self._deployment.pods()
            for condition in one["status"].get("conditions", [])
            if condition["type"] == "Ready" and condition["status"] == "True"
        ]
        return (status == "False" and pod in message) or pod not in ready

    # --- Changes ----------------------------------------------------------------------------------------

    def _apply(self, **fields: Any) -> None:
        self._spec |= fields
        self._deployment.apply(**self._spec)

    def _scale(self) -> str:
        shards = next(one for one in SHARDS if one != self._spec["shards"])
        self._apply(shards=shards)
        return f"{shards}"

    def _rolling_update(self) -> str:
        self._apply(podTemplate={"annotations": {"round": str(self._round)}})
        return f"round {self._round}"

    def _persist(self) -> str:
        mode = self._injector.random.choice(
            [one for one in MODES if one != self._spec["persistence"]["mode"]]
        )
        self._apply(**self._persistence(mode))
        return mode

    def _persistence(self, mode: str) -> dict[str, Any]:
        """Return the spec fields for a persistence mode. A synchronous run fsyncs whenever it can."""
        if not self._options.is_synchronous:
            return {"persistence": {"mode": mode}}
        return {
            "persistence": {"mode": mode, "fsync": "always"},
            "durability": {"mode": "Synchronous", "fsync": mode == "aof" and "storage" in self._spec},
        }

    def _change_password(self) -> str:
        name = f"{self._deployment.name}-auth"
        version = self._deployment.write_secret(name, password=secrets.token_urlsafe(18))
        self.goals.append(lambda: self._deployment.status("auth").get("resourceVersion") == version)
        return "written"

    def _renew_certificate(self) -> str:
        """Delete the TLS Secret. The round ends only when every member presents the new certificate.

        The kubelet and the server's reload take up to three minutes, during which TLSApplied is rightly
        false. The goal does not read that condition, so the truth check can still find it wrong.
        """
        name = f"{self._deployment.name}-tls"
        before = self._deployment.read_secret(name)["tls.crt"]
        self._deployment.delete_secret(name)

        def is_rotated() -> bool:
            stored = self._deployment.read_secret(name)["tls.crt"]
            return stored != before and self._is_presented(stored.decode())

        self.goals.append(is_rotated)
        return "the Secret deleted"

    def _is_presented(self, certificate: str) -> bool:
        """Return whether every member presents this PEM certificate. Raise OSError if a handshake fails."""
        wanted = ssl.PEM_cert_to_DER_cert(certificate)
        return all(
            ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(address, timeout=TIMEOUT_S)) == wanted
            for address in self._deployment.addresses()
        )
