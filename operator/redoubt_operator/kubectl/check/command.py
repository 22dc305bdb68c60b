"""`kubectl redoubt check`: report the errors and risks of clusters, and the effect of a manifest.

The command changes nothing. Its only writes are dry runs, for which Kubernetes requires the permission of
the real write. A check that lacks a permission is reported as a note.
"""

import argparse
import time
from collections.abc import Awaitable
from dataclasses import dataclass, field
from http import HTTPStatus

from rich.console import Console

from redoubt_operator.act.backoff import is_refusal
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.kubectl.check.admission import objection_to_members
from redoubt_operator.kubectl.check.dry_run import applied, patched_claim
from redoubt_operator.kubectl.check.manifests import manifest_errors, read_objects, spec_errors
from redoubt_operator.kubectl.check.remote_observer import observe_remotely
from redoubt_operator.kubectl.check.risks import Risk, lacks_users, risks_of, standalone_notes
from redoubt_operator.kubectl.clusters import check_names, read_cluster
from redoubt_operator.kubectl.kubeconfig import connect, has_kubeconfig
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.overview.related import read_related, read_related_as_user
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.model import names
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.plan.core.messages import counted
from redoubt_operator.plan.prediction import Effect, predict
from redoubt_operator.resource.durability_mistakes import durability_warnings
from redoubt_operator.resource.raw_fields import changed_paths, field_name, leaves
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.resource.spec_in_effect import spec_in_effect


@dataclass(slots=True)
class Findings:
    """The result for one cluster."""

    name: str
    errors: list[str]
    effects: tuple[Effect, ...] = ()
    changes: list[str] = field(default_factory=list)
    risks: list[Risk] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


async def check(options: argparse.Namespace, console: Console) -> None:
    """Print the findings. Raises Refused for an error, and with `--strict` for a risk."""
    objects = [one for source in options.filename for one in read_objects(source)]
    manifests = [one for one in objects if one.get("kind") == names.KIND]
    if options.filename and not manifests:
        raise Refused(f"no {names.KIND} found in {', '.join(options.filename)}")
    is_connected = options.name or options.kubeconfig or options.context or has_kubeconfig()
    if options.offline or not is_connected:
        results = [_check_file(one, objects) for one in manifests]
    else:
        connection = await connect(options.kubeconfig, options.context)
        kube, namespace = connection.kube, options.namespace or connection.namespace
        try:
            results = [await _check_change(kube, namespace, one, objects) for one in manifests]
            if options.name:
                results.append(await _check_live(kube, namespace, options.name))
        finally:
            await kube.close()
    for one in results:
        one.risks = [risk for risk in one.risks if risk.name not in options.ignore]
        for line in _lines(one):
            console.out(readable(line))
    if failed := [one.name for one in results if one.errors or (options.strict and one.risks)]:
        raise Refused(f"the check of {', '.join(failed)} failed")


def _check_file(manifest: Json, objects: list[Json]) -> Findings:
    findings = Findings(
        str(dict(leaves(manifest)).get(("metadata", "name"), "(unnamed)")), manifest_errors(manifest)
    )
    if not findings.errors:
        _add_risks(findings, manifest, objects)
        findings.notes += _standalone_notes(manifest, None)
    return findings


async def _check_live(kube: Kube, namespace: str, name: str) -> Findings:
    check_names(namespace, name)
    live = await read_cluster(kube, namespace, name)
    conditions = (live.get("status") or {}).get("conditions") or ()
    states = {(one["type"], one["status"]): one["message"] for one in conditions}
    stalled = [text for state, text in states.items() if state == ("Stalled", "True")]
    findings = Findings(name, spec_errors(live["spec"]) or stalled)
    _add_risks(findings, live, await _related(kube, namespace, live, findings))
    notable = (
        ("Ready", "False"),
        ("FaultTolerant", "False"),
        ("MembersAuthenticated", "False"),
        ("Paused", "True"),
    )
    findings.notes += [f"{one[0]} is {one[1]}. {states[one]}" for one in notable if one in states]
    findings.notes += (live.get("status") or {}).get("warnings") or ()
    findings.notes = list(dict.fromkeys(findings.notes))
    return findings


async def _check_change(kube: Kube, namespace: str, manifest: Json, objects: list[Json]) -> Findings:
    findings = _check_file(manifest, objects)
    findings.effects = (Effect.REFUSAL,)
    if findings.errors:
        return findings
    namespace = str(manifest["metadata"].get("namespace") or namespace)
    check_names(namespace, findings.name)
    live = await kube.get(CLUSTERS, namespace, findings.name, is_live=True)
    try:
        after = await applied(kube, namespace, manifest, live)
    except ApiError as error:
        if error.is_transient or _lacks_permission(error):
            raise
        findings.errors.append(f"The Kubernetes API would reject the manifest: {error.api_message}")
        return findings
    if errors := spec_errors(after["spec"]):  # The fields of other managers can contradict the manifest.
        findings.errors += errors
        return findings
    findings = Findings(findings.name, [], (Effect.CREATION,))
    _add_risks(findings, after, [*objects, *await _related(kube, namespace, after, findings)])
    findings.notes += _standalone_notes(after, live)
    if live is not None:
        await _add_prediction(findings, kube, live, after)
    return findings


def _standalone_notes(manifest: Json, live: Json | None) -> list[str]:
    spec, running = read_spec(manifest["spec"]), None if live is None else spec_in_effect(live)[0]
    assert isinstance(spec, ClusterSpec)
    # A resource that never had a valid spec has no data yet.
    return standalone_notes(spec, running if isinstance(running, ClusterSpec) else None)


async def _add_prediction(findings: Findings, kube: Kube, live: Json, after: Json) -> None:
    (running, _), (spec, origin) = spec_in_effect(live), spec_in_effect(after)
    assert isinstance(spec, ClusterSpec)
    seen, is_scraped = await observe_remotely(
        kube, after, spec, running if isinstance(running, ClusterSpec) else spec
    )
    for listed in (seen.pods, seen.claims, seen.config_maps, seen.services, seen.budgets):
        if isinstance(listed, Unknown):
            raise Refused(f"cannot predict the effect on {findings.name}: {listed.reason}")
    prediction = predict(spec, origin, seen, time.time())
    kept = dict(leaves(after["spec"]))
    changed = changed_paths(live["spec"], after["spec"])
    findings.changes = [field_name(one) + ("" if one in kept else " (removed)") for one in changed]
    findings.errors += prediction.refusals
    findings.notes += [*prediction.notes, *_unchecked(seen, is_scraped=is_scraped)]
    if any(one[0] == "config" for one in changed):
        findings.notes.append("The servers check the names and values in spec.config when you apply them.")
    objection = await _try_request(findings, "the new members", objection_to_members(kube, prediction))
    for patch in prediction.claim_patches[:1]:
        await _try_request(
            findings, "the change of the volumes", patched_claim(kube, seen.meta.namespace, patch)
        )
    findings.effects = (Effect.REFUSAL,) if findings.errors else prediction.effects
    if objection and not findings.errors:  # The planner's own refusal may have the same cause.
        effect, cause = objection
        findings.effects, findings.errors = (effect,), [cause]


async def _try_request[T](findings: Findings, subject: str, dry_run: Awaitable[T]) -> T | None:
    try:
        return await dry_run
    except ApiError as error:
        if is_refusal(error) and not _lacks_permission(error):
            findings.errors.append(f"The Kubernetes API would reject {subject}: {error.api_message}")
        else:
            findings.notes.append(f"Cannot check {subject}: {error}")
    return None


def _lacks_permission(error: ApiError) -> bool:
    """Tell an RBAC error, by the API server's fixed text, from the objection of an admission controller."""
    return error.status == HTTPStatus.UNAUTHORIZED or '" cannot ' in error.api_message


def _unchecked(seen: Observation, *, is_scraped: bool) -> list[str]:
    notes = []
    if any(isinstance(one, Unknown) for one in (seen.auth, seen.certificates, *seen.user_secrets.values())):
        notes.append("Passwords and certificates are not checked, because a Secret cannot be read.")
    if not is_scraped:
        notes.append("A Pod cannot be scraped, so its memory usage is from the status and may be outdated.")
    return notes


async def _related(kube: Kube, namespace: str, manifest: Json, findings: Findings) -> list[Json]:
    """Return the live schedules and RedoubtUsers that can remove a risk."""
    spec = read_spec(manifest["spec"])
    if isinstance(spec, ClusterSpec) and lacks_users(spec):
        related = await read_related_as_user(kube, manifest)
    else:
        related = await read_related(kube, names.Key(namespace, findings.name), ())
    listings = {names.SCHEDULE_KIND: related.schedules, names.USER_KIND: related.users}
    findings.notes += [one.note for one in listings.values() if one.note]
    return [{"kind": kind, **one} for kind, listing in listings.items() for one in listing.items]


def _add_risks(findings: Findings, manifest: Json, objects: list[Json]) -> None:
    spec, namespace = read_spec(manifest["spec"]), manifest["metadata"].get("namespace")
    schedules = (dict(leaves(one)) for one in objects if one.get("kind") == names.SCHEDULE_KIND)
    has_backups = any(
        one.get(("spec", "backup", "clusterName")) == findings.name and not one.get(("spec", "suspend"))
        for one in schedules
        if one.get(("metadata", "namespace")) in (None, namespace)
    )
    users = (dict(leaves(one)) for one in objects if one.get("kind") == names.USER_KIND)
    has_users = any(one.get(("spec", "clusterName")) == findings.name for one in users)
    if isinstance(spec, ClusterSpec):
        findings.risks = risks_of(spec, has_backups=has_backups, has_users=has_users)
        findings.notes += durability_warnings(spec)


def _lines(one: Findings) -> list[str]:
    lines = [f"{one.name}: {counted(len(one.errors), 'error')}, {counted(len(one.risks), 'risk')}"]
    if one.effects:
        lines.append(f"  Effect: {' and '.join(one.effects)}")
    lines += [f"  Change: {text}" for text in one.changes]
    lines += [f"  Error: {text}" for text in one.errors]
    lines += [f"  Risk ({risk.name}): {risk.consequence} {risk.remedy}" for risk in one.risks]
    return lines + [f"  Note: {text}" for text in one.notes]
