"""Assign each action to a lane.

The actions of one lane run in order, and the first failure ends that lane for the reconcile.
Lanes are independent. A shard has one lane for its objects and one for its servers, so neither a broken shard
nor a Pod that a quota refuses can block a failover. Each server has another lane for its passwords and users.
Each Pod has a lane for its labels.
"""

from typing import Final, Literal

from redoubt_operator.model.actions import (
    Action,
    AnnotatePod,
    ApplyObject,
    CreateClaim,
    CreatePod,
    CreateSecret,
    DeleteBudget,
    DeleteClaim,
    DeletePod,
    DeleteService,
    DeleteUser,
    LabelPod,
    NameWitnesses,
    PatchClaim,
    PatchMetadata,
    PublishConnection,
    RecordEvent,
    ReplacePassword,
    ResizePod,
    SetPasswords,
    SetUser,
    StorePasswords,
    TrustMembers,
)
from redoubt_operator.model.certificate_actions import (
    RestoreCa,
    RestoreCertificate,
    RetainCa,
    SignAuthority,
    StoreCertificate,
)
from redoubt_operator.model.selector_tags import tags_in

type Lane = tuple[Literal["objects", "servers", "passwords", "events"], int | str | None]

OPTIONAL_WRITES: Final = (PublishConnection, RetainCa)
"""No member needs these Secrets, so a rejected write must not delay any other work."""

_OBJECTS: Final = (
    ApplyObject,
    PatchMetadata,
    CreateSecret,
    StorePasswords,
    ReplacePassword,
    SignAuthority,
    RetainCa,
    RestoreCa,
    PublishConnection,
    StoreCertificate,
    RestoreCertificate,
    CreateClaim,
    CreatePod,
    DeletePod,
    DeleteClaim,
    DeleteBudget,
    DeleteService,
    LabelPod,
    AnnotatePod,
    ResizePod,
    PatchClaim,
)


def lane_of(action: Action) -> Lane:
    """Return the lane in which an action runs."""
    if isinstance(action, RecordEvent):
        return ("events", None)
    if isinstance(action, SetPasswords | SetUser | DeleteUser | TrustMembers):
        return ("passwords", action.target.uid)
    if isinstance(action, NameWitnesses):
        return ("servers", action.target.uid)  # A failing sibling must not keep a master from its release.
    if isinstance(action, LabelPod):
        return ("objects", action.uid)  # The Services need the labels, whatever else the API server refuses.
    return ("objects" if isinstance(action, _OBJECTS) else "servers", action.shard)


def adds_tags(action: Action) -> bool:
    """Return whether an action gives a Pod labels that the selector of a Service already has."""
    return isinstance(action, LabelPod) and bool(tags_in(action.labels))
