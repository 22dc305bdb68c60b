"""A simulated world that checks the safety of every action, and the runner for generated histories.

Each action is checked when it runs, against the world's true state and not against the observation. Each
check is named after its invariant in ARCHITECTURE.md.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from redoubt_operator.model.actions import (
    Action,
    AddSlots,
    ApplyObject,
    AssignMaster,
    DeleteClaim,
    DeletePod,
    Forget,
    MigrateSlots,
    Plan,
    SetPasswords,
    StorePasswords,
)
from redoubt_operator.model.member_status import Phase
from redoubt_operator.model.names import OPERATOR_USER
from redoubt_operator.model.observation import Member, PodPhase, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.status.cluster_conditions import CONVERGING
from testbed.data_plane.state import Host
from tests.redoubt_operator.certificate_model import (
    judge_phases,
    recover_certificates,
    requiring,
)
from tests.redoubt_operator.histories import Fault
from tests.redoubt_operator.password_model import accepts, judge_accounts
from tests.redoubt_operator.user_model import UsersJudge, listed, told_passwords, unexpired
from tests.redoubt_operator.world import World


class Judge(World):
    """A world that fails the test on an unsafe action or on a late Ready condition."""

    def __init__(self, spec: dict[str, Any], **options: Any) -> None:
        super().__init__(spec, **options)
        self.users_judge = UsersJudge()
        for one in listed(spec):
            self.users.write(one["passwordSecretName"], "first", "second")

    def reconcile(self, prefix: int | None = None, *, loses_status: bool = False) -> Plan:
        """ready-is-told-at-once: a transient state is reconciled again within a second."""
        told = told_passwords(self.passwords.kept)
        wanted = super().reconcile(prefix, loses_status=loses_status)
        self.users_judge.judge(self, told)
        status = wanted.status or self.status
        held = {one["type"]: one for one in status.get("conditions", ())}
        if held and held["Ready"]["status"] != "True":
            is_awaited = held["Stalled"]["status"] == "True" and held["Ready"]["reason"] not in CONVERGING
            is_asleep = held["Ready"]["reason"] == "Hibernated"
            assert is_asleep or wanted.requeue_after_s <= (5.0 if is_awaited else 1.0), held["Ready"]
        return wanted

    def _member(self, host: Host, told_names: Mapping[str, str], users: Collection[str]) -> Member:
        """Add a metrics sample, which is the only source for keys outside database 0."""
        member = super()._member(host, told_names, users)
        is_heard = not isinstance(member.status, Unknown)
        return replace(member, sample=Sample(self.now_s, 0, 0)) if is_heard else member

    def _act(self, action: Action) -> None:
        match action:
            case ApplyObject():
                self._judge_apply(action)
            case SetPasswords():
                self._judge_passwords(action)
            case StorePasswords():
                judge_accounts(self, action)
            case AddSlots():
                self._judge_slots(action)
            case MigrateSlots():
                self._judge_move(action)
            case DeletePod() if "has left the cluster" in action.because:
                self._judge_removal(action)
            case DeletePod() if "spec.hibernate" in action.because:
                self._judge_sleep(action)
            case DeletePod():
                self._judge_delete(action)
            case DeleteClaim():
                self._judge_claim(action)
            case Forget():
                self._judge_forget(action)
            case AssignMaster(is_newest=True):
                self._judge_newest(action)
            case _:
                pass
        required = requiring(self)
        super()._act(action)
        judge_phases(self, action, required)

    def _judge_apply(self, action: ApplyObject) -> None:
        """others-objects-stay-theirs: an object that was observed as foreign is never written."""
        key = (action.manifest["kind"], action.manifest["metadata"]["name"])
        assert key not in self.foreign, action
        # selectors-are-unique: a policy against equal selectors accepts every write of a Service.
        others = (
            one for other, one in self.objects.items() if other[0] == key[0] == "Service" and other != key
        )
        assert all(one["spec"]["selector"] != action.manifest["spec"]["selector"] for one in others), action

    def _judge_passwords(self, action: SetPasswords) -> None:
        """no-replica-refused: every member accepts each password that members send to each other."""
        record = self.passwords.kept.record
        gone = set(action.removed) if not action.only else set(record.valid) - {action.only}
        in_use = {host.server.sent for host in self.hosts.values() if host.server and not host.is_silent}
        assert not gone & in_use & set(record.valid), f"a password in use is taken away: {action}"
        reached = [host for host in self.hosts.values() if host.server and not host.is_silent]
        known = {one.digest for one in record.passwords}
        users = ("", OPERATOR_USER)
        lacking = [one for one in reached if not any(accepts(one.server, user, known) for user in users)]
        assert lacking == [], "the operator has no way in"

    def _judge_slots(self, action: AddSlots) -> None:
        """slots-never-orphaned: slots are reassigned only if no copy of their data remains."""
        for disk in [host.disk for host in self.hosts.values()] + [disk for _, disk in self.volumes.values()]:
            shard = next((h.pod.shard for h in self.hosts.values() if h.disk is disk), None)
            shard = next((c.shard for c, other in self.volumes.values() if other is disk), shard)
            assert shard != action.shard or disk.keys == 0, f"slots given anew beside a copy: {action}"

    def _judge_move(self, action: MigrateSlots) -> None:
        """slots-never-orphaned: slots migrate from another shard to a shard that stays."""
        source = next(host for host in self.hosts.values() if host.pod.uid == action.target.uid)
        sinks = [host for host in self.hosts.values() if host.disk.node_id == action.to_node_id]
        assert sinks and sinks[0].pod.shard != source.pod.shard, action
        wanted = self._valid_spec().shards
        assert (sinks[0].pod.shard or 0) < wanted, f"slots go to a shard that leaves: {action}"
        if (source.pod.shard or 0) >= wanted:
            silent = [host.pod.name for host in self.hosts.values() if host.is_silent and host.server]
            assert silent == [], f"scale-in on a partial view: {action}"

    def _judge_removal(self, action: DeletePod) -> None:
        """scale-in-only-when-empty-and-it-fits: no slots, no keys, and no node assigns it slots."""
        host = self.hosts.get(action.pod)
        if host is None:
            return
        gone = self.shard(host.pod.shard or 0)
        for one in gone:
            assert one.server is None or not (one.server.slots or one.server.keys), f"not empty: {action}"
        ids = {one.disk.node_id for one in gone}
        others = [one.server for one in self.hosts.values() if one not in gone and one.server]
        assert not any(line.slots for one in others for line in map(one.lines.get, ids) if line), action

    def _judge_sleep(self, action: DeletePod) -> None:
        """hibernation-keeps-all-data: a stopping member has a volume, and a master stops last."""
        host = self.hosts.get(action.pod)
        if host is not None and host.server is not None:
            others = [one for one in self.shard(host.pod.shard or 0) if one is not host]
            assert host.pod.claim, f"the data would go with the pod: {action}"
            assert not host.server.is_serving or not others, f"a master stops before the others: {action}"

    def _judge_delete(self, action: DeletePod) -> None:
        host = self.hosts.get(action.pod)
        if host is None or host.server is None or host.pod.node not in self.nodes:
            return  # The server is not running.
        if not host.server.lines and not host.server.data_epoch and not host.server.is_serving:
            return  # The server has no peers and no data, so it is not a member yet.
        assert not host.server.is_serving, f"no-master-restarted-before-switchover: {action.because}"
        is_shard_down = self.master(host.pod.shard or 0) is None
        is_idle = host.server.phase is not Phase.ASSIGNED or not (host.server.leads or host.server.synced)
        if is_shard_down and is_idle and host.pod.claim:
            return  # The server has served nothing since it loaded its volume.
        others = [one for one in self.shard(host.pod.shard or 0) if one is not host]
        staying = [
            one for one in others if not one.pod.is_terminating and one.pod.phase is not PodPhase.FAILED
        ]
        # If no key can be lost, a master without slots is healthy: its shard has no slots yet.
        is_empty = not host.server.keys
        well = [one for one in staying if is_well(one) or (is_empty and one.server and one.server.leads)]
        wanted = self._valid_spec().members_per_shard
        if len(staying) < wanted:
            assert len(well) == len(staying) == len(others), f"one-member-down-at-a-time: {action.because}"
        else:
            assert len(well) >= min(wanted, 2), f"too few members in sync would stay: {action.because}"

    def _judge_claim(self, action: DeleteClaim) -> None:
        claim, disk = self.volumes[action.claim]
        if claim.phase == "Pending" and not disk.node_id:
            return  # No server has ever run on the volume.
        master = self.master(claim.shard or 0)
        assert master is not None and master.server is not None, action
        assert master.server.offset >= disk.offset, f"a newer copy was deleted: {action.because}"

    def _judge_forget(self, action: Forget) -> None:
        if "Removing the members of empty shard" in action.because:
            gone = next((one for one in self.hosts.values() if one.disk.node_id == action.node_id), None)
            if gone is not None and gone.server is not None:
                assert not gone.server.slots and not gone.server.keys, f"not empty: {action}"
            return
        ids = {host.disk.node_id for host in self.hosts.values()}
        # The volume of a removed shard is never reused once the shard has no slots and no keys.
        wanted = self._valid_spec().shards
        usable = [(c, d) for c, d in self.volumes.values() if not c.is_retired]
        ids |= {d.node_id for c, d in usable if (c.shard or 0) < wanted or d.slots or d.keys}
        assert action.node_id not in ids, f"a member that exists is forgotten: {action}"

    def _judge_newest(self, action: AssignMaster) -> None:
        disks = [host.disk for host in self.shard(action.shard or 0)]
        disks += [
            disk
            for claim, disk in self.volumes.values()
            if claim.shard == action.shard and not claim.is_retired
        ]
        chosen = next(host.disk for host in self.hosts.values() if host.pod.uid == action.target.uid)
        best = max((disk.data_epoch, disk.offset) for disk in disks)
        assert (chosen.data_epoch, chosen.offset) == best, f"an older copy was chosen: {action}"


def is_well(host: Host) -> bool:
    server = host.server
    return server is not None and (server.is_serving or (server.synced and server.link_up))


def live_through(world: World, history: list[tuple[Fault, int, bool]]) -> None:
    """For each fault: inject it, let the operator crash partway through its plan, and advance time."""
    world.converge()
    world.write(100)
    for fault, prefix, loses_status in history:
        fault.strike(world)
        world.reconcile(prefix, loses_status=loses_status)
        world.step()


def recover(world: World) -> None:
    for host in world.hosts.values():
        host.is_silent = False
    world.moves_fail = False
    world.foreign.clear()
    world.api_refuses.clear()
    if not (found := world.passwords.secrets.get(world.secret_name)) or not found.password_hash:
        world.passwords.write(world.secret_name, "restored")
    for one in listed(world.raw):
        if one["passwordSecretName"] not in world.users.secrets:
            world.users.write(one["passwordSecretName"], "restored")
    if world.raw.get("hibernate"):
        world.edit(hibernate=False)
    recover_certificates(world)
    world.settle()
    if primary := world.objects.get(("Service", f"{world.meta.name}-primary")):
        """clients-reach-the-master: after any history, the Service selects the serving master."""
        assert primary["spec"]["selector"]["redoubt.dev/serial"] == str(world.master(0).pod.serial)
    for host in world.hosts.values():
        for one in listed(world.raw) if host.server else ():
            passwords = unexpired(world.users.secrets[one["passwordSecretName"]], world.now_s)
            assert set(host.server.users[one["name"]].digests) == passwords
    wanted = world.passwords.secrets[world.secret_name].password_hash
    for host in world.hosts.values():
        assert host.server is None or (host.server.sent == wanted and wanted in host.server.accepted)
        is_off = (world.raw.get("auth") or {}).get("defaultUser") == "Disabled"
        assert host.server is None or host.server.is_on is not is_off
        assert host.server is None or accepts(host.server, host.server.sent_as, {host.server.sent})


def keys_of(world: World) -> int:
    return sum(host.server.keys for host in world.hosts.values() if host.server and host.server.is_serving)
