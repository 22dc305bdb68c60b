"""The simulated world's ACL users other than `default`: their Secrets, and the servers' state.

Digests are plain strings, as in password_model.py. A server loses its users when it restarts.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from redoubt_operator.model import actions as do
from redoubt_operator.model.observation import NOT_QUERIED, ConfigRefusal, Seen, UserSecret
from redoubt_operator.model.password_record import AclUser, RecordSecret
from redoubt_operator.model.user_requests import UserRequests
from redoubt_operator.plan.auth.users import refusal_key
from testbed.data_plane.model import Refusal
from testbed.data_plane.state import Host, Server
from tests.redoubt_operator.password_model import printed_rules

if TYPE_CHECKING:
    from tests.redoubt_operator.world import World

Raw = Mapping[str, Any]
LOOKS_MAX = 15  # More than the reconciles of a history in which the operator always crashes.


class UserModel:
    """The users' Secrets, and the servers' replies to ACL SETUSER, DELUSER and LIST."""

    def __init__(self) -> None:
        self.secrets: dict[str, UserSecret] = {}
        self.version = 0
        self.requests = UserRequests()
        self.refused_rules: dict[str, str] = {}  # The error reply for each refused rule.

    def write(self, name: str, *passwords: str | tuple[str, float]) -> None:
        """Write passwords to a Secret, each with an optional expiry time."""
        self.version += 1
        pairs = tuple(one if isinstance(one, tuple) else (one, None) for one in passwords)
        self.secrets[name] = UserSecret(name, str(self.version), pairs, "" if pairs else "has no password")

    def seen_secrets(self, spec: Raw) -> dict[str, Seen[UserSecret | None]]:
        """Return the Secrets that a spec names, as the observer would."""
        names = filter(None, (one.get("passwordSecretName") for one in listed(spec)))
        return {name: self.secrets.get(name) for name in names}

    def shown(self, server: Server, names: Collection[str]) -> Seen[Mapping[str, AclUser]]:
        """Return the ACL LIST entries of these users, if the observer would query them."""
        return {name: one for name, one in server.users.items() if name in names} if names else NOT_QUERIED

    def change(
        self, server: Server, action: do.SetUser | do.DeleteUser, refusals: list[ConfigRefusal]
    ) -> None:
        """Model password_steps.change_user, with the rules as a server prints them."""
        if isinstance(action, do.DeleteUser):
            server.users.pop(action.name, None)
            return
        rules = action.rules
        if rules is None:
            printed = server.users[action.name].rules
        else:
            printed = printed_rules(rules)
            for text in (self.refused_rules[rule] for rule in rules if rule in self.refused_rules):
                refusals.append(ConfigRefusal(action.target.uid, (refusal_key(action.name, rules),), text))
                raise Refusal(text)
        server.users[action.name] = AclUser(True, action.digests, printed)


def unexpired(secret: UserSecret, now_s: float) -> set[str]:
    return {one for one, until_s in secret.passwords if until_s is None or until_s > now_s}


def listed(spec: Raw) -> list[dict[str, Any]]:
    """Return the users of a raw spec."""
    return list(spec.get("users") or ())


def user(number: int, rule: str = "+get") -> dict[str, Any]:
    """Return an entry of `spec.users`. Two users share each Secret."""
    secret = f"user-{number % 2}-password"
    return {"name": f"user-{number}", "passwordSecretName": secret, "acl": ["~*", rule]}


def accepted_by(host: Host, user_name: str) -> set[str]:
    """The passwords of a user that a server accepts."""
    shown = host.server.users.get(user_name) if host.server else None
    return set(shown.digests) if shown else set()


class UsersJudge:
    """Checks in every reconcile that no user is refused."""

    def __init__(self) -> None:
        self.valid: dict[str, set[str]] = {}  # By user: the passwords that every server has accepted.
        # By server and user: the age in reconciles, and the passwords accepted in the last reconcile.
        self.had: dict[tuple[str, int, str], tuple[int, set[str]]] = {}

    def judge(self, world: World, told: Mapping[str, tuple[str, ...]]) -> None:
        """no-user-refused: every server accepts a password that is in a Secret and was once accepted.

        A server that has just started replies LOADING, and may take several reconciles to configure because
        the operator may crash in each. No server loses a password before all servers have those in `told`,
        which holds each user's recorded passwords from before this reconcile.
        """
        reached = [host for host in world.hosts.values() if host.server and not host.is_silent]
        valid: dict[str, set[str]] = {}
        had, self.had = self.had, {}
        for one in listed(world.raw):
            name, secret = one["name"], world.users.secrets.get(one.get("passwordSecretName", ""))
            stands = unexpired(secret, world.now_s) if secret else set()
            everywhere = set(stands)
            accepted = [accepted_by(host, name) for host in reached]
            for host, digests in zip(reached, accepted, strict=True):
                process = (host.pod.uid, host.pod.container.restart_count, name)
                looks, before = had.get(process, (0, set()))
                lost = self.valid.get(name, set()) & stands - digests
                is_new = looks < LOOKS_MAX and not lost & before
                assert not lost or is_new, f"{host.pod.name} refuses user {name} with {lost}"
                everywhere &= digests
                if not before <= digests:
                    assert all(set(told[name]) <= other for other in accepted), f"{host.pod.name}: too early"
                self.had[process] = looks + 1, digests
            valid[name] = stands & self.valid.get(name, set()) | (everywhere if reached else set())
        self.valid = valid


def told_passwords(kept: RecordSecret | None) -> dict[str, tuple[str, ...]]:
    """Return the passwords that servers must accept according to the record, by user."""
    return {one.name: one.digests for one in kept.record.users} if kept and kept.record else {}


def strike_users(world: World, what: str, pick: int) -> None:
    """Inject a change to the users or their Secrets."""
    secret = f"user-{pick % 2}-password"
    match what:
        case "users":  # Some users have no Secret yet.
            world.edit(users=[user(number) for number in range(pick % 4)])
        case "user's rules":
            world.edit(users=[user(number, f"+get|{pick}") for number in range(pick % 4)])
        case "user's password":  # A new password, in addition to the newest or alone.
            before = world.users.secrets.get(secret)
            kept = [one for one, _ in before.passwords][-1:] if before and pick % 3 else []
            world.users.write(secret, *kept, f"pw-{world.users.version}")
        case "user's secret deleted":
            world.users.secrets.pop(secret, None)
