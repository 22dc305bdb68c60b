"""Keep the operator's CA for a cluster that is recreated on its retained volumes.

Kubernetes deletes `<cluster>-ca` with the cluster, so the operator keeps an ownerless copy. The original
must keep its owner, because an older operator would treat an ownerless CA as foreign after a rollback.
"""

from redoubt_operator.model.certificate import RetainedCa
from redoubt_operator.model.certificate_actions import RestoreCa, RetainCa
from redoubt_operator.model.observation import Certificates, ClusterMeta, Observation, Unknown
from redoubt_operator.plan.core.draft import UNHURRIED_S, WAITING_S, Draft
from redoubt_operator.plan.manifests.objects import retains_secrets
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import TlsMode


def restore_retained_ca(meta: ClusterMeta, certificates: Certificates, draft: Draft) -> bool:
    """Restore the CA of an earlier cluster of this name, and return whether the plan does so.

    A cluster never restores its own copy, because deleting the CA requests a rotation.
    """
    copy = certificates.retained_ca
    if certificates.source is not None or not isinstance(copy, RetainedCa) or copy.cluster_uid == meta.uid:
        return False
    draft.do(RestoreCa(copy.resource_version, "Restoring the CA of the previous cluster."), WAITING_S)
    return True


def retain_ca(spec: ClusterSpec, seen: Observation, draft: Draft) -> None:
    """Apply `storage.reclaim: Retain` to the operator's CA of a paused cluster."""
    tls = spec.tls
    is_own = tls.mode is not TlsMode.OFF and tls.certificate_secret_name is None and tls.issuer_ref is None
    if is_own and retains_secrets(spec) and isinstance(seen.certificates, Certificates):
        update_retained_ca(spec, seen.meta, seen.certificates, draft)


def update_retained_ca(
    spec: ClusterSpec, meta: ClusterMeta, certificates: Certificates, draft: Draft
) -> None:
    """Keep the copy equal to the CA. The copy gets an owner if the volumes are no longer retained."""
    ca, copy, retains = certificates.source, certificates.retained_ca, retains_secrets(spec)
    if ca is None or ca.problem or isinstance(copy, Unknown) or (copy is None and not retains):
        return
    if copy is None and certificates.mounted is None:
        return  # Under a Secret quota, the members' certificate comes first.
    version = "" if copy is None else copy.resource_version
    if copy != RetainedCa(version, meta.uid, is_current=True, outlives_cluster=retains):
        because = f"Updating the copy of Secret {ca.secret}, which has the reclaim policy of the volumes."
        draft.do(RetainCa(ca.resource_version, version, retains, because), UNHURRIED_S)
