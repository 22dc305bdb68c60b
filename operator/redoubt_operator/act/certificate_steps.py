"""Execute the certificate actions: sign certificates, and copy them between Secrets.

Private keys are read only here, and go directly from one Secret to the other. No observation, plan or log has
them. Both Secrets are guarded by the observed resourceVersion.
"""

import base64
import time
from typing import Any

from redoubt_operator.certificates.host_names import cluster_domain, dns_names
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import SECRETS
from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE, CERTIFICATE, KEY
from redoubt_operator.model.certificate_actions import RestoreCa, RetainCa, SignAuthority, StoreCertificate
from redoubt_operator.model.observation import ClusterMeta, Manifest
from redoubt_operator.model.timestamps import rfc3339_micro
from redoubt_operator.plan.manifests import objects


async def write_ca(kube: Kube, action: SignAuthority | RetainCa | RestoreCa, meta: ClusterMeta) -> bool:
    """Write the CA or its retained copy. Return whether a Secret was written."""
    match action:
        case SignAuthority():
            return await sign_ca(kube, action, meta)
        case RetainCa():
            return await retain_ca(kube, action, meta)
        case RestoreCa():
            return await restore_ca(kube, action, meta)


async def sign_ca(kube: Kube, action: SignAuthority, meta: ClusterMeta) -> bool:
    """Create or replace the cluster's CA."""
    from redoubt_operator.certificates.signing import make_ca  # Loads 20 MiB, so only on demand.

    certificate, key = make_ca(meta.name, time.time())
    data = {CERTIFICATE: certificate, KEY: key}
    return await _write(kube, meta, names.ca_secret_name(meta.name), data, action.resource_version)


async def retain_ca(kube: Kube, action: RetainCa, meta: ClusterMeta) -> bool:
    """Write the copy of the CA. Raises ApiError if a Secret changed after it was observed."""
    ca = await _get_unchanged(kube, meta, names.ca_secret_name(meta.name), action.ca_version)
    name = names.retained_ca_name(meta.name)
    copy = objects.owned_object("v1", "Secret", name, meta, {"type": ca["type"], "data": ca["data"]})
    metadata = copy["metadata"]
    metadata.setdefault("annotations", {})[names.ANNOTATION_CLUSTER_UID] = meta.uid
    del metadata["labels"][names.LABEL_INSTANCE]  # Argo CD would prune an ownerless Secret with this label.
    if action.outlives_cluster:
        metadata["ownerReferences"] = None
    if not action.copy_version:
        return await kube.create(copy)
    metadata["resourceVersion"] = action.copy_version
    await kube.merge_patch(SECRETS, meta.namespace, name, copy)
    return True


async def restore_ca(kube: Kube, action: RestoreCa, meta: ClusterMeta) -> bool:
    """Create the cluster's CA from the retained copy."""
    copy = await _get_unchanged(kube, meta, names.retained_ca_name(meta.name), action.copy_version)
    data = {key: base64.b64decode(value) for key, value in copy["data"].items()}
    return await _write(kube, meta, names.ca_secret_name(meta.name), data, "")


async def store_certificate(kube: Kube, action: StoreCertificate, meta: ClusterMeta) -> bool:
    """Write the Secret that members mount. Raises ApiError if a Secret changed after it was observed."""
    from redoubt_operator.certificates.reading import certificates_of, join_pem, normalized
    from redoubt_operator.certificates.signing import sign_member_certificate

    source = await _get_unchanged(kube, meta, action.source, action.source_version)
    name = names.certificate_name(meta.name)
    mounted = (
        await _get_unchanged(kube, meta, name, action.mounted_version) if action.mounted_version else source
    )
    trusted = certificates_of(source, CERTIFICATE if action.is_signed else CA_BUNDLE)
    if action.keeps_trusted_cas:
        trusted += certificates_of(mounted, CA_BUNDLE)
    shown = normalized(source) if action.is_replaced else mounted
    certificate, key = (base64.b64decode(shown["data"][part]) for part in (CERTIFICATE, KEY))
    if action.is_signed and action.is_replaced:
        hosts = dns_names(meta.name, meta.namespace, meta.cluster_domain or cluster_domain(), action.services)
        certificate, key = sign_member_certificate(trusted[0], key, meta.name, hosts, time.time(), action.ips)
    data = {CERTIFICATE: certificate, KEY: key, CA_BUNDLE: join_pem(trusted)}
    return await _write(kube, meta, name, data, action.mounted_version)


async def restore_certificate(kube: Kube, deleted: Manifest | None, meta: ClusterMeta) -> bool:
    """Recreate the deleted Secret that members mount. Return whether the Secret was written."""
    if deleted is None:
        return False
    data = {key: base64.b64decode(value) for key, value in deleted["data"].items()}
    return await _write(kube, meta, names.certificate_name(meta.name), data, "")


async def _get_unchanged(kube: Kube, meta: ClusterMeta, name: str, version: str) -> dict[str, Any]:
    secret = await kube.get(SECRETS, meta.namespace, name)
    if secret is None or secret["metadata"].get("resourceVersion") != version:
        raise ApiError(409, "Conflict", f"Secret {name} changed after the operator read it")
    return secret


async def _write(kube: Kube, meta: ClusterMeta, name: str, data: dict[str, bytes], version: str) -> bool:
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    manifest = objects.owned_object(
        "v1", "Secret", name, meta, {"type": "kubernetes.io/tls", "data": encoded}
    )
    manifest["metadata"]["annotations"] = {names.ANNOTATION_CERTIFICATE_CHANGED: rfc3339_micro(time.time())}
    if not version:
        return await kube.create(manifest)
    manifest["metadata"]["resourceVersion"] = version
    await kube.merge_patch(SECRETS, meta.namespace, name, manifest)
    return True
