"""Give every member the key with which the members authenticate each other.

The key follows the resource's UID and the working password (model/identity.py). After an adoption or a
password rotation, each member keeps its earlier keys until all members have the new key.

A member with an older image or Pod template cannot authenticate. The other members exempt its IP for as long
as its Pod exists, so a rolling update works in both directions.
"""

from redoubt_operator.model.actions import TrustMembers
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import MembersAuthenticated
from redoubt_operator.model.identity import key_id
from redoubt_operator.model.names import ANNOTATION_APPROVED_TEMPLATE
from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.plan.auth.passwords import working_password
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import SOON_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.manifests.pods import TEMPLATE, UID_PASSED


def reconcile_member_keys(view: ClusterView, draft: Draft) -> None:
    """Send the key and the exempt IPs to each member that differs. No other work waits for this rule."""
    password = working_password(view)
    if not password:
        return
    wanted, older = key_id(view.seen.meta.uid, password), _older_ips(view)
    is_everywhere = all(
        one.pod.ip in older or (one.status is not None and wanted in one.status.member_keys.split(","))
        for one in _running(view)
    )
    for server, status in _authenticating(view):
        keys = status.member_keys.split(",")
        if keys[-1] != wanted:
            because = f"Pod {server.pod.name} lacks the current member key."
        elif status.exempt_ips != ",".join(older):
            because = f"Pod {server.pod.name} has an outdated list of the members that cannot authenticate."
        elif is_everywhere and len(keys) > 1:
            because = f"Pod {server.pod.name} has a previous member key that no member needs."
        else:
            continue
        if not server.is_busy:
            # The volume of a new Pod may be a copy, with the addresses of another cluster.
            ips = () if status.member_keys else tuple(one.pod.ip for one in _running(view))
            draft.actions.append(
                TrustMembers(target(server), password, not is_everywhere, older, ips, because, server.shard)
            )
            draft.requeue(SOON_S)


def members_authenticated(view: ClusterView) -> tuple[Condition, ...]:
    """Return the MembersAuthenticated condition. Without any reply, the previous condition stays."""
    if all(one.status is None for one in view.servers):
        before = previous_condition(view.seen, MembersAuthenticated.name)
        if not before:
            return ()
        return (MembersAuthenticated.relay(before["status"], before["reason"], before["message"]),)
    if _older_ips(view):
        message = (
            "Some Pods are too old to authenticate the cluster bus. Set spec.image to the current release. "
            f"If the image is current, add the annotation {ANNOTATION_APPROVED_TEMPLATE}={TEMPLATE} to the "
            "manifest."
        )
        return (MembersAuthenticated.OLDER_MEMBERS(message),)
    if any(status.exempt_ips for _, status in _authenticating(view)):
        return (MembersAuthenticated.ENABLING("Some members still accept peers without the member key."),)
    return (MembersAuthenticated.ENFORCED("The members accept only peers that have this cluster's key."),)


def _older_ips(view: ClusterView) -> tuple[str, ...]:
    """Return the IPs of the members that cannot authenticate. An unreachable member keeps its exemption."""
    exempt = {ip for _, status in _authenticating(view) for ip in status.exempt_ips.split(",")}

    def is_older(server: Server) -> bool:
        if server.status is not None:
            return not server.status.pod_uid
        return server.pod.template < UID_PASSED or server.pod.ip in exempt

    return tuple(sorted({one.pod.ip for one in _running(view) if is_older(one)}))


def _running(view: ClusterView) -> list[Server]:
    return [one for one in view.servers if one.pod.ip and not one.pod.is_finished]


def _authenticating(view: ClusterView) -> list[tuple[Server, MemberStatus]]:
    return [(one, one.status) for one in view.servers if one.status is not None and one.status.pod_uid]
