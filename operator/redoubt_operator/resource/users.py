"""`spec.users`: ACL users in addition to `default`.

plan/auth/users.py applies the users to every member.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from redoubt_operator.model.names import REQUESTED_USER_PREFIX
from redoubt_operator.resource import references
from redoubt_operator.resource.acl_rules import CERTIFICATE_RULE, fault_of
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.user_limits import Limits


@dataclass(frozen=True, slots=True)
class User:
    """An ACL user, with its rules and the Secret that holds its passwords."""

    name: str = field(
        default="",
        metadata=about(
            "Name of the ACL user. The name must not contain whitespace, and `default` is reserved.",
            required=True,
            max_length=128,
        ),
    )
    password_secret_name: str = field(
        default="",
        metadata=about(
            "Name of the Secret with the user's passwords. Every value in the Secret is a valid password, "
            "so old and new passwords can overlap during a rotation. Required unless `acl` has a `cert=` "
            "rule.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    acl: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "ACL rules in `ACL SETUSER` syntax, such as `~app:*` and `+@read`. Password rules, `on`, `off` "
            "and `reset` are not allowed. A user without rules has no permissions. With `cert=URI`, a client "
            "certificate with that URI logs in as the user.",
            max_items=100,
            item_max_length=256,
        ),
    )
    limits: Limits = field(default=Limits(), metadata=about("Limits of the user on each server."))
    digests: tuple[str, ...] = field(default=(), repr=False)
    """The password digests of a RedoubtUser, which the planner adds to the list without a Secret name."""

    @property
    def is_requested(self) -> bool:
        """Whether the user comes from a RedoubtUser."""
        return self.name.startswith(REQUESTED_USER_PREFIX)

    @property
    def is_passwordless(self) -> bool:
        """Whether the user logs in only by client certificate."""
        has_certificate = any(rule.startswith(CERTIFICATE_RULE) for rule in self.acl)
        return has_certificate and not self.password_secret_name and not self.is_requested


def check_users(users: Iterable[User], faults: list[str]) -> None:
    """Add a fault for each invalid name or rule. A fault never repeats a rule, which may hold a password."""
    names: set[str] = set()
    for at, user in enumerate(users):
        where = f"spec.users[{at}]"
        if user.name == "default":
            faults.append(
                f"{where}.name: default is reserved. Use spec.auth to configure or disable the default user"
            )
        elif not user.name or any(character.isspace() or character == "\0" for character in user.name):
            faults.append(f"{where}.name: expected a name without spaces, found {user.name!r}")
        elif user.is_requested:
            faults.append(f"{where}.name: the prefix {REQUESTED_USER_PREFIX} is reserved for RedoubtUsers")
        elif user.name in names:
            faults.append(f"{where}.name: duplicate user {user.name}")
        if not user.password_secret_name and not user.is_passwordless:
            faults.append(f"{where}.passwordSecretName: is required")
        names.add(user.name)
        found = ((number, fault_of(rule)) for number, rule in enumerate(user.acl))
        faults.extend(f"{where}.acl[{number}]: {fault}" for number, fault in found if fault)
