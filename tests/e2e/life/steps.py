"""The steps of `tests/sim/life/steps.py` that a devcluster can run, with the same arguments.

A function returns False if its step has no effect, as without a victim or a backup. The kubelet restarts a
killed container after its back-off, so `kill` ignores `for`. The writer ignores `forms`.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from devcluster.deployment import TIMEOUT_S
from redoubt_operator.model import names
from testbed.s3 import CREDENTIALS
from tests.e2e.life.backups import Restore, contents_of
from tests.e2e.life.clients import Servers
from tests.e2e.life.life import Life
from tests.e2e.life.members import UNREACHABLE, Members, Pod, name_of
from tests.e2e.life.model import or_missing
from tests.sim.life.script import Step

POSITIONS: Final = {"replica": 1, "replica2": 2}
# A busy machine must not fail a cutover.
PAUSE_TIMEOUT_S: Final = 30


# Operations.


def scale(life: Life, step: Step) -> bool:
    """Scale all sites, or only the one in `site`."""
    if life.layout.topology == "Replicated":
        return False
    for role, site in (("primary", life.cluster), ("standby", life.standby)):
        if site is not None and step.word("site", role) == role:
            site.patch(spec={"shards": step.number("shards")})
    return True


def hibernate(life: Life, step: Step) -> bool:
    life.cluster.patch(spec={"hibernate": True})
    life.end_later("hibernate", step.number("for"), lambda: life.cluster.patch(spec={"hibernate": False}))
    return True


def switch_over(life: Life, step: Step) -> bool:
    return _order(life, _victims(life, Step("", {"shard": step.number("shard")})), "REDOUBT HANDOVER")


def save(life: Life, step: Step) -> bool:
    command = {"rdb": "BGSAVE", "aof": "BGREWRITEAOF"}.get(life.layout.persistence)
    return command is not None and _order(life, _victims(life, step), command)


def change_keys(life: Life, step: Step) -> bool:
    value = b"%d" % next(life.numbers) if step.word("do") == "set" else None
    return life.restore is None and life.change(life.scattered[:: step.number("every", 1)], value)


def workload(life: Life, step: Step) -> None:
    life.writer.mode = step.word("mode", "busy")


# Faults.


def kill(life: Life, step: Step) -> bool:
    pods = _victims(life, step)
    _judge(life, pods, keeps_files=False)
    return kill_pods(life, pods)


def kill_pods(life: Life, pods: list[Pod]) -> bool:
    """Freeze all containers first, so that none copies data from another. Return whether one was running."""
    killed = []
    for fault in (life.platform.faults.freeze, life.platform.faults.kill):
        for pod in pods:
            with suppress(RuntimeError):  # The container is not running.
                fault(name_of(pod), life.cluster.namespace)
                killed.append(pod)
    return bool(killed)


def delete_pod(life: Life, step: Step) -> bool:
    pods = _victims(life, step)
    _judge(life, pods, keeps_files=life.layout.can_hibernate and not life.layout.replicas)
    return _delete(life, pods)


def stop_operator(life: Life, step: Step) -> bool:
    life.cluster.scale_operator(0)
    life.end_later("stop-operator", step.number("for"), lambda: life.cluster.scale_operator(1))
    return True


def evict_jobs(life: Life, step: Step) -> bool:
    """Delete all job Pods, also those whose result the operator has not read."""
    place = f"/api/v1/namespaces/{life.cluster.namespace}/pods"
    pods = life.platform.read(f"{place}?labelSelector={names.LABEL_APP}={names.BACKUP_APP}")["items"]
    for restore in filter(None, (life.restore, *life.copies)):
        restore.may_fail |= names.restore_pod_name(restore.cluster.name) in map(name_of, pods)
    if step.word("signal") == "kill":
        kill_pods(life, pods)
    return _delete(life, pods)


# Backups and migrations.


def restore(life: Life, step: Step) -> bool:
    """Restore beside the cluster with `as=copy`, and otherwise in its place, after deleting its volumes."""
    is_copy, schedule = step.word("as") == "copy", life.schedule
    if not schedule.complete():
        return False
    cluster = life.members(f"copy-{next(life.numbers)}") if is_copy else life.cluster
    store = replace(life.store, prefix="wrong") if step.word("claim") == "wrong" else life.store
    place = store.spec
    if step.number("takes"):  # The Pod waits for its Secret.
        secret = place["s3"]["credentialsSecretName"] = f"late-{next(life.numbers)}"
        life.end_later(secret, step.number("takes"), lambda: cluster.write_secret(secret, **CREDENTIALS))
    if not is_copy:
        with life.writer.writing:
            life.writer.servers = Servers()
    newest = None
    # If a backup completes before the new cluster exists, retention may have taken the chosen backup.
    while name_of((backups := schedule.complete())[-1]) != newest:
        newest = name_of(backups[-1])
        backup = backups[-schedule.keep_last :][0] if step.word("backup") == "oldest" else backups[-1]
        bootstrap = {"backup": {"name": name_of(backup), "store": place}}
        spec = {
            **life.spec,
            "topology": "Cluster",
            "shards": step.number("shards", 1),
            "bootstrap": bootstrap,
        }
        recreate(cluster, spec | ({"replicasPerShard": 0} if is_copy else {}))
    values = contents_of(backup, life.model, life.may_be_emptied)
    begun = Restore(cluster, cluster.resource()["spec"], values, may_fail=store is not life.store)
    if is_copy:
        life.copies.append(begun)
    else:
        life.restore = begun
        life.model.replace(or_missing(values))  # No file has the keys yet.
        life.model.replace(values)
    return True


def recreate(cluster: Members, spec: dict[str, object]) -> None:
    cluster.delete()
    claims = f"/api/v1/namespaces/{cluster.namespace}/persistentvolumeclaims"
    claims += f"?labelSelector={names.LABEL_CLUSTER}={cluster.name}"
    cluster.wait_until(lambda: not cluster.platform.read(claims)["items"], TIMEOUT_S, "the volumes are gone")
    cluster.apply(**spec)


def cut_over(life: Life, step: Step) -> bool:
    if life.source is None or life.cutover is not None:
        return False
    plugin = [sys.executable, "-m", "redoubt_operator.kubectl.plugin", "cutover", life.cluster.name]
    life.cutover = subprocess.Popen(
        [*plugin, "-n", life.cluster.namespace, f"--pause-timeout={PAUSE_TIMEOUT_S}"],
        env=life.platform.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    life.resources.callback(life.cutover.kill)
    if life.is_at_risk:
        life.note_risk()
    return True


STEPS: Final[dict[str, Callable[[Life, Step], bool | None]]] = {
    "scale": scale,
    "scale-site": scale,
    "hibernate": hibernate,
    "switch-over": switch_over,
    "save": save,
    "keys": change_keys,
    "kill": kill,
    "delete-pod": delete_pod,
    "stop-operator": stop_operator,
    "back-up": lambda life, _: life.schedule.fire(),
    "restore": restore,
    "evict-jobs": evict_jobs,
    "cut-over": cut_over,
    "stop-migration": evict_jobs,
    "workload": workload,
    "wait": lambda life, step: life.run(step.number("for")),
    "repair": lambda life, _: life.repair(),
}


def _victims(life: Life, step: Step) -> list[Pod]:
    """Return the Pods that `on`, `shard` and `scope` name now. `on=same` stands for the master."""
    cluster = life.cluster
    if step.word("scope") == "all":
        return cluster.pods()
    pods = cluster.pods_of(step.number("shard") % cluster.resource()["spec"]["shards"])
    if step.word("scope") == "shard":
        return pods
    pods.sort(key=lambda pod: cluster.state_of(pod).get("role") != "master")
    return pods[POSITIONS.get(step.word("on"), 0) :][:1]


def _judge(life: Life, pods: list[Pod], keeps_files: bool) -> None:
    """Apply "What a failure can lose" of docs/concepts/high-availability.md to the end of these members."""
    if pods and life.restore is not None:
        life.restore.may_fail = True
    has_copy = len(pods) == 1 and not life.lasts("hibernate") and life.cluster.has_other_copy(pods[0])
    if pods and not has_copy and not keeps_files:
        life.note_risk()


def _order(life: Life, pods: list[Pod], command: str) -> bool:
    for pod in pods:
        with suppress(*UNREACHABLE, RuntimeError), life.cluster.client(pod["status"]["podIP"]) as client:
            client.execute_command(command)
            return True
    return False


def _delete(life: Life, pods: list[Pod]) -> bool:
    if pods:
        words = ("delete", "pod", "-n", life.cluster.namespace, "--wait=false", "--ignore-not-found")
        life.platform.kubectl(*words, *map(name_of, pods))
    return bool(pods)
