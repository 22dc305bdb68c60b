"""The simulated world's passwords: Secrets, mounted files, and what servers accept and send.

Digests are plain strings such as `pw-1`. A Pod's mounted file lags behind its Secret, and a starting server
knows only that file. The operator is new in every reconcile, so it can log in only with the passwords in its
record and in the Secret.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from redoubt_operator.model import actions as do
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.names import OPERATOR_USER
from redoubt_operator.model.observation import AuthSecret, Unknown
from redoubt_operator.model.password_record import (
    AclUser,
    InternalUserStage,
    Login,
    Password,
    PasswordRecord,
    PasswordState,
    RecordSecret,
)
from redoubt_operator.plan.manifests.pods import USERS_MOUNTED
from redoubt_operator.plan.manifests.startup_config import startup_config
from redoubt_operator.resource.internal_users import INTERNAL_USERS
from testbed.data_plane.model import Refusal
from testbed.data_plane.state import Host, Server

if TYPE_CHECKING:
    from tests.redoubt_operator.world import World

GENERATED = "demo-auth"
RECORD = "demo-auth-in-use"
PASSWORD_FAULTS = (
    *("password", "bad secret", "secret deleted", "secret named", "no secret named"),
    *("password ages", "default off", "default off", "default on"),
)
REFRESH_STEPS = 4  # The steps until a kubelet has mounted a Secret's current content.


class PasswordModel:
    """The Secrets of one cluster and its operator."""

    def __init__(self) -> None:
        self.secrets: dict[str, AuthSecret] = {}
        self.kept: RecordSecret | None = None
        self.version = 0

    # --- user actions -----------------------------------------------------------------------------------

    def write(self, name: str, password: str, *, is_generated: bool = False, problem: str = "") -> None:
        """Write a password to a Secret. An empty password comes with its problem."""
        self.version += 1
        was_generated = name in self.secrets and self.secrets[name].is_generated
        self.secrets[name] = AuthSecret(
            name,
            str(self.version),
            password,
            owner_uid="uid-demo" if is_generated or was_generated else "",
            problem=problem,
            is_generated=is_generated or was_generated,
        )

    # --- Kubernetes and the servers ---------------------------------------------------------------------

    def mount(self, host: Host, secret: str, *, is_new: bool = False) -> bool:
        """Refresh a Pod's mounted Secret. Return whether a container can start with the mounted files."""
        found = self._content(secret)
        if found is not None and (is_new or host.age % REFRESH_STEPS == 0 or not host.mounted):
            host.mounted = found
            is_there = secret == RECORD and host.pod.template >= USERS_MOUNTED
            host.start = startup_config(self.kept.record) if is_there else ""
        return bool(host.mounted)

    def _content(self, secret: str) -> str | None:
        if secret == RECORD:
            return None if self.kept is None or self.kept.record is None else self.kept.record.working
        return self.secrets[secret].password_hash if secret in self.secrets else None

    def login(self, server: Server) -> Login:
        return Login(
            tuple(sorted(server.accepted)),
            server.sent,
            server.sent_as,
            server.is_on,
            is_nopass=not server.accepted,
        )

    def locks_out(self, server: Server) -> Unknown | None:
        """Return the failure if a server accepts none of the passwords that a new operator knows."""
        known = {one.password_hash for one in self.secrets.values()}
        if self.kept is not None and self.kept.record is not None:
            known |= {one.digest for one in self.kept.record.passwords}
        return (
            None
            if any(accepts(server, user, known) for user in ("", OPERATOR_USER))
            else Unknown("WRONGPASS invalid username-password pair", 0.0)
        )

    # --- what the operator does -------------------------------------------------------------------------

    def create(self, action: do.CreateSecret) -> None:
        """Model password_steps.create_secret: a new password goes into the record first."""
        digest = action.digest
        if not digest:
            self.version += 1
            digest = f"random-{self.version}"
            record = PasswordRecord((Password(digest, PasswordState.WORKING),), is_generated=True)
            record = record.with_nopass() if action.is_nopass else record
            self._keep(record, outlives_cluster=action.outlives_cluster)
        name = action.manifest["metadata"]["name"]
        if name not in self.secrets:
            self.write(name, digest, is_generated=True)

    def replace(self, action: do.ReplacePassword) -> None:
        """Model password_steps.replace_password."""
        found = self.secrets.get(GENERATED)
        if found is None or found.resource_version != action.resource_version:
            raise Refusal("Conflict")
        assert found.is_generated, "somebody's own Secret is never written"
        self.write(GENERATED, f"random-{self.version + 1}")

    def store(self, action: do.StorePasswords) -> None:
        if action.resource_version != ("" if self.kept is None else self.kept.resource_version):
            raise Refusal("Conflict")
        self._keep(action.record, outlives_cluster=action.outlives_cluster)

    def _keep(self, record: PasswordRecord, *, outlives_cluster: bool) -> None:
        self.version += 1
        owner_uid, start = "" if outlives_cluster else "uid-demo", digest_of(startup_config(record))
        self.kept = RecordSecret(str(self.version), owner_uid, record, start)

    def tell(self, server: Server, action: do.SetPasswords) -> None:
        """Model password_steps.set_passwords."""
        if action.is_nopass:
            server.accepted = set()
        elif action.only:
            server.accepted = {action.only}
        else:
            assert server.accepted.issuperset(action.removed), action
            server.accepted = (server.accepted | set(action.added)) - set(action.removed)
        server.sent = action.sent or server.sent
        server.sent_as = server.sent_as if action.sent_as is None else action.sent_as
        if action.is_on is False:
            assert accepts(server, OPERATOR_USER, server.accepted), "the operator would lock itself out"
        server.is_on = server.is_on if action.is_on is None else action.is_on


def accepts(server: Server, user: str, passwords: set[str]) -> bool:
    """Return whether a user can log in with one of these passwords. An empty name means `default`."""
    if not user:
        return server.is_on and bool(passwords & server.accepted)
    return user in server.users and bool(passwords & set(server.users[user].digests))


def begin_with(server: Server, host: Host) -> None:
    """Configure a starting server from its two mounted files."""
    server.accepted, server.sent = {host.mounted}, host.mounted
    for line in host.start.splitlines():
        directive, *words = (word.strip('"') for word in line.split(" "))
        if directive == "masteruser":
            server.sent_as = words[0]
        elif directive == "user":
            name, _, state, *rules = words
            digests = tuple(rule[1:] for rule in rules if rule.startswith("#"))
            if name == "default":
                server.accepted, server.is_on = set(digests), state == "on"
            else:
                others = printed_rules(rule for rule in rules if not rule.startswith("#"))
                server.users[name] = AclUser(state == "on", digests, others)


def printed_rules(rules: Iterable[str]) -> str:
    """Format rules as a server prints them."""
    return " ".join(["sanitize-payload", "resetchannels", "-@all", *rules])


def mounted_secret(manifest: Mapping[str, Any]) -> str:
    """Return the name of the Secret that a Pod mounts."""
    volumes: Iterable[Mapping[str, Any]] = manifest["spec"]["volumes"]
    return next(str(one["secret"]["secretName"]) for one in volumes if "secret" in one)


def forgotten(kept: RecordSecret) -> RecordSecret:
    """Return a foreign Secret under the record's name."""
    return replace(kept, record=None)


def strike_passwords(world: World, what: str, pick: int) -> None:
    """Inject a change or fault in the password of `default`."""
    match what:
        case "password":
            world.passwords.write(world.secret_name, f"pw-{pick}")
        case "bad secret":
            world.passwords.write(world.secret_name, "", problem="has an empty password")
        case "secret deleted":
            world.passwords.secrets.pop(world.secret_name, None)
        case "secret named":  # The Secret may not exist yet.
            world.edit(auth={"secretName": f"own-{pick % 3}", "keepPreviousFor": pick})
        case "no secret named":
            world.edit(auth={})
        case "password ages":
            world.edit(auth={**(world.raw.get("auth") or {}), "rotateEvery": "1d"})
            world.now_s += 86_400
        case "default off":
            world.edit(auth={**(world.raw.get("auth") or {}), "defaultUser": "Disabled"})
        case "default on":
            world.edit(auth={**(world.raw.get("auth") or {}), "defaultUser": "Enabled"})


def judge_accounts(world: World, action: do.StorePasswords) -> None:
    """no-replica-refused: a stage begins only if every running member can log in to the others."""
    running = [host.server for host in world.hosts.values() if host.server]
    if world.passwords.kept is None or world.passwords.kept.record is None:
        return
    before, after = world.passwords.kept.record.accounts, action.record.accounts
    for server in running if after > before else ():
        if after is InternalUserStage.USED:
            assert all(accepts(server, one.name, {server.sent}) for one in INTERNAL_USERS), action
        if after is InternalUserStage.ALONE:
            assert server.sent_as, f"a member that logs in as default would be refused: {action}"
