"""`spec.auth`: the password of the `default` user and its rotation.

The rules in plan/auth/ apply these settings.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from redoubt_operator.model.connection_keys import KEYS_MAX, TEMPLATE_LENGTH_MAX, problem_of
from redoubt_operator.model.names import MEMBER_USER, OPERATOR_USER, SECRET_KEY
from redoubt_operator.resource import duration, references
from redoubt_operator.resource.field_metadata import about

# A rotation takes several commands on every member, and applications must pick up the new password.
ROTATE_EVERY_MIN_S: Final = 60
KEY_NEEDS_NAME: Final = "secretKey requires secretName, because the generated Secret uses the key password"
NOPASS_NEEDS_DEFAULT: Final = "enabled: false lets clients connect as default, so defaultUser must be Enabled"


class DefaultUser(StrEnum):
    """Whether clients can authenticate as `default`."""

    ENABLED = "Enabled"
    DISABLED = "Disabled"


@dataclass(frozen=True, slots=True)
class Auth:
    """The source, grace period and rotation interval of the password."""

    enabled: bool = field(
        default=True,
        metadata=about(
            "Whether the `default` user needs a password. With `false`, every client that reaches the "
            "cluster has all permissions. The operator and the members keep using the password."
        ),
    )
    secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret that holds the password of the `default` user. If unset, "
            "the operator generates the Secret `<cluster>-auth`.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    secret_key: str = field(
        default=SECRET_KEY,
        metadata=about(
            "Key of the password in the Secret `secretName`.",
            refers_to=references.SECRET_ENTRY,
            max_length=253,
        ),
    )
    keep_previous_for: str = field(
        default="1h",
        metadata=about(
            "Grace period during which the previous password stays valid after a rotation. Set `0` to "
            "revoke a leaked password immediately.",
            duration=True,
        ),
    )
    rotate_every: str | None = field(
        default=None,
        metadata=about(
            "Interval for automatic rotation of the generated password in `<cluster>-auth`, such as `90d`. "
            "Must be at least `1m`. The operator never rotates a Secret that you created. If unset, "
            "automatic rotation is off.",
            duration=True,
        ),
    )

    default_user: DefaultUser = field(
        default=DefaultUser.ENABLED,
        metadata=about(
            "Whether clients can authenticate as the `default` user. With `Disabled`, clients must use an "
            "ACL user from `spec.users`. The operator and the members then use dedicated ACL users with the "
            "`spec.auth` password."
        ),
    )
    connection_keys: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about(
            "Additional keys of the Secret `<cluster>-connection`. Each value refers to the standard keys, "
            "as in `$(password)` or `$(uri)/1`.",
            max_properties=KEYS_MAX,
            value_max_length=TEMPLATE_LENGTH_MAX,
        ),
    )

    @property
    def needs_internal_users(self) -> bool:
        """Whether the operator and the members cannot authenticate as `default`."""
        return self.default_user is DefaultUser.DISABLED or not self.enabled

    @property
    def keep_previous_s(self) -> int:
        return duration.seconds_of(self.keep_previous_for) or 0

    @property
    def rotate_every_s(self) -> int | None:
        return None if self.rotate_every is None else duration.seconds_of(self.rotate_every)


def check_auth(auth: Auth, users: Iterable[str], faults: list[str]) -> None:
    """Add a fault for contradictory fields, reserved user names, bad keys and a short rotation interval."""
    if auth.secret_key != SECRET_KEY and auth.secret_name is None:
        faults.append(f"spec.auth: {KEY_NEEDS_NAME}")
    if not auth.enabled and auth.default_user is DefaultUser.DISABLED:
        faults.append(f"spec.auth: {NOPASS_NEEDS_DEFAULT}")
    if auth.needs_internal_users:
        cause = "defaultUser is Disabled" if auth.enabled else "auth.enabled is false"
        taken = sorted({OPERATOR_USER, MEMBER_USER}.intersection(users))
        faults.extend(f"spec.users: {name} is reserved while {cause}" for name in taken)
    for key, template in auth.connection_keys.items():
        if problem := problem_of(key, template):
            faults.append(f"spec.auth.connectionKeys[{key!r}]: {problem}")
    every_s = auth.rotate_every_s
    if every_s is not None and every_s < ROTATE_EVERY_MIN_S:
        faults.append(
            f"spec.auth.rotateEvery: expected at least 1m, found {auth.rotate_every}. "
            "Remove the field to disable automatic rotation"
        )
