"""The values that the RedoubtUser controller and a cluster's planner exchange.

The controller (runtime/user_controller.py) turns each RedoubtUser into a `UserRequest`. The planner
(plan/auth/requested_users.py) answers each request with a `UserDecision`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from redoubt_operator.model import names
from redoubt_operator.model.connection import Endpoint
from redoubt_operator.model.custom_metadata import CustomMetadata
from redoubt_operator.model.user_limits import LimitValues


class UserReason(StrEnum):
    """The reason of a RedoubtUser's conditions."""

    APPLIED = "Applied"
    PENDING = "Pending"
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    NAMESPACE_NOT_ALLOWED = "NamespaceNotAllowed"
    RULES_NOT_ALLOWED = "RulesNotAllowed"
    RULES_REFUSED = "RulesRefused"
    TOO_MANY_USERS = "TooManyUsers"
    NAME_TAKEN = "NameTaken"
    API_REFUSED = "ApiRefused"


@dataclass(frozen=True, slots=True)
class UserRequest:
    """One RedoubtUser."""

    namespace: str
    name: str
    acl: tuple[str, ...]
    digest: str | None = field(default=None, repr=False)
    """The digest of the password. Empty if the user has no Secret, and None until the Secret is read."""
    limits: LimitValues | None = field(default_factory=LimitValues)  # None until the RedoubtUser is listed.

    @property
    def username(self) -> str:
        return names.requested_username(self.namespace, self.name)


@dataclass(frozen=True, slots=True)
class UserRequests:
    """The RedoubtUsers that refer to one cluster, the oldest first."""

    items: tuple[UserRequest, ...] = ()
    is_complete: bool = False  # Every watched namespace has been listed, so an absent user was deleted.


@dataclass(frozen=True, slots=True)
class UserDecision:
    """The planner's answer to a request."""

    request: UserRequest
    reason: UserReason
    message: str
    rules: tuple[str, ...] | None = None  # The granted rules. None means that the user has no access.
    limits: LimitValues | None = None  # The granted limits. None means that the current limits stay.


@dataclass(frozen=True, slots=True)
class UserReport:
    """A cluster's decisions by ACL user name, and its endpoint if the endpoint is known."""

    decisions: Mapping[str, UserDecision]
    endpoint: Endpoint | None
    secret_metadata: CustomMetadata  # From `spec.objectMetadata.secrets`.
