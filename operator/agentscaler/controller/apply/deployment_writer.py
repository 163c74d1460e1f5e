"""Creates and updates the Deployment for `spec.template`. It sets only the initial replica count.

The pod template is replaced as a whole, as `kubectl replace` does. A field that the user removes disappears together
with the defaults that the API server filled in for it, and any template that is valid in a Deployment is accepted.
Fields that others added are kept. A rejected write stores nothing, so no separate validation is needed.

After `kubectl rollout undo`, nothing is written until the spec changes, because someone is ending an incident.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from agentscaler.api.conditions import Reason
from agentscaler.controller.apply.gate_updates import GateUpdates
from agentscaler.controller.apply.template_grace import grace_for_runs
from agentscaler.controller.status.facts import Delivered, Inputs
from agentscaler.controller.write_progress import NAME_RETRY_SECONDS, TemplateProgress
from agentscaler.kube.client.api import JSON, KubeApi
from agentscaler.kube.client.errors import (
    Conflict,
    Forbidden,
    Invalid,
    KubeError,
    NotFound,
    Problem,
    Refused,
    problem_of,
)
from agentscaler.kube.client.paths import CONFIG_MAPS, DEPLOYMENTS
from agentscaler.kube.manifests.changed_fields import changed_fields
from agentscaler.kube.manifests.foreign_fields import with_others, without_rollbacks
from agentscaler.kube.manifests.owned_objects import (
    MANAGER,
    NAME_LABEL,
    OUR_MANAGERS,
    RESTORED_AT,
    TEMPLATE_HASH,
    Body,
    deployment,
)
from agentscaler.kube.manifests.ownership import controller_uid, may_manage
from agentscaler.kube.manifests.template_identity import fingerprint, has_new_jobs, written_jobs
from agentscaler.kube.read.client_addresses import hidden_addresses, hiding_ports
from agentscaler.kube.read.target_problems import deployment_taken
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.sidecar.container import GateError, check_version
from agentscaler.sidecar.env_from import ConfigMaps, needed_config_maps
from agentscaler.sidecar.unstated_urls import with_urls

RETRY_SECONDS = 60.0
"""Retry delay for a rejected template. An edited template is tried immediately."""
RESTORE_EVERY_SECONDS = 60.0
"""Minimum time between restores of a template that others keep changing, to avoid a rollout loop."""
_ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class DeploymentResult:
    """What was done to the Deployment."""

    problem: Problem | None = None
    created: bool = False
    applied: bool = False
    restarted: bool = False
    """The update started a rollout in order to deliver settings."""
    missed: bool = False
    """The Deployment changed after it was read: reconcile again immediately."""
    restored: tuple[str, ...] = ()
    """The fields of the pod template that were restored after an outside change."""
    unowned: bool = False
    """The API server refuses to set the Deployment's ownerReference."""


class DeploymentWriter:
    """Keeps owned Deployments in sync with `spec.template`."""

    def __init__(self, api: KubeApi, gate_image: str = "") -> None:
        self._api = api
        self._gate_image = gate_image
        self._version: Body | None = None
        self._gate_updates = GateUpdates(gate_image)

    async def ensure(
        self, inputs: Inputs, delivered: Delivered, replicas: int, progress: TemplateProgress
    ) -> DeploymentResult:
        """Create the Deployment, or update its pod template if that differs. Never raises a `KubeError`.

        Args:
            inputs: An object with a template.
            delivered: Names the settings generation for which pods must be restarted.
            replicas: The decided replica count. Only a new Deployment gets it from here.
            progress: Write state from earlier passes.
        """
        facts, now = inputs.live.workload, inputs.now
        restarted_for = facts.template.restarted_for if facts is not None else None
        generation = delivered.restart_generation if delivered.restart_generation is not None else restarted_for
        workers = delivered.variable_workers
        wanted = progress.wanted_template_hash(inputs.record, generation, workers)
        if (
            progress.refused is not None
            and progress.refused_hash == wanted
            and 0 < progress.retry_at - now <= RETRY_SECONDS
        ):
            return DeploymentResult(progress.refused)
        progress.refused = None
        try:
            if inputs.gate is not None:
                await self._check_version()
            if facts is None:
                body = deployment(
                    inputs.record,
                    replicas=replicas,
                    restart_generation=generation,
                    gate_image=self._gate_image,
                    workers=workers,
                    config_maps=await self._config_maps(inputs),
                    grace_for_runs=grace_for_runs(inputs, progress),
                )
                _check_client_addresses(inputs, body)
                return await self._create(inputs, body, progress, wanted)
            if inputs.is_rolled_back:
                return DeploymentResult()
            drifted = self._drifted(facts, progress, now)
            updates_gate = self._takes_gate_update(inputs, facts, progress)
            jobs_differ = has_new_jobs(inputs.record, facts.written_jobs)
            differs = facts.applied_hash != wanted or jobs_differ or updates_gate
            unowned = not facts.owned and progress.own.is_owner_refused(now)
            has_metadata = facts.written_hash == wanted and (facts.owned or unowned)
            if (not differs and not drifted and has_metadata) or _wakes_first(inputs, facts, replicas):
                return DeploymentResult(unowned=unowned)
            if drifted:
                progress.restored_at = now
            restarts = delivered.restarts or (None not in (workers, facts.workers) and workers != facts.workers)
            restarted_at = int(now) if restarts else _whole(facts.restarted_at)
            image = self._gate_image if updates_gate else self._image(inputs, facts)
            build = partial(
                deployment,
                restart_generation=generation,
                restarted_at=restarted_at,
                gate_image=image,
                workers=workers,
                config_maps=await self._config_maps(inputs),
                # A new strategy alone restarts no pod, because `hints` tells the running gates.
                wait_is_outage=facts.wait_is_outage,
                grace_for_runs=grace_for_runs(inputs, progress),
            )
            body = _with_kept_urls(build, inputs, facts)
            _check_client_addresses(inputs, body)
            body["metadata"]["uid"] = facts.uid
            # These writes can keep the template hash, so only the stamp would show a `kubectl rollout undo` of them.
            stamp = {RESTORED_AT: str(int(now))} if drifted or jobs_differ or facts.is_restore_undone else {}
            body["metadata"] |= {part: body["metadata"][part] | stamp for part in ("labels", "annotations")}
            changed = await self._write(body, progress, now, template=differs or drifted)
            return DeploymentResult(
                applied=True,
                restarted=restarts,
                restored=changed if drifted and facts.applied_hash == wanted else (),
                unowned=not facts.owned and progress.own.is_owner_refused(now),
            )
        except (Conflict, NotFound):
            return DeploymentResult(missed=True)
        except (Invalid, GateError) as error:
            progress.refused_hash, progress.retry_at = wanted, now + RETRY_SECONDS
            message = _rejection(error) if isinstance(error, Invalid) else str(error)
            progress.refused = Problem(Reason.INVALID_TEMPLATE, message, stalled=True)
            return DeploymentResult(progress.refused)
        except KubeError as error:
            return DeploymentResult(problem_of(error))

    async def _check_version(self) -> None:
        """Check the Kubernetes version, which is read once. If it cannot be read, it is assumed to be new enough."""
        if self._version is None:
            try:
                self._version = await self._api.get("/version")
            except KubeError:
                return
        check_version(self._version)

    async def _config_maps(self, inputs: Inputs) -> ConfigMaps:
        """Read the ConfigMaps that can set a forward proxy. They are not watched, so an edit causes no rollout."""
        record, found = inputs.record, {}
        for name in needed_config_maps(record.spec_raw["template"], inputs.gate):
            with suppress(NotFound, Forbidden):
                found[name] = (await self._api.get(CONFIG_MAPS.path(record.namespace, name))).get("data") or {}
        return found

    def _takes_gate_update(self, inputs: Inputs, facts: Workload, progress: TemplateProgress) -> bool:
        """Return whether it is this Deployment's turn to get the operator's gate image, and if so, use up the turn."""
        self._gate_updates.note(facts, inputs.now)
        if inputs.gate is None or inputs.gate.image:
            return False
        return self._gate_updates.takes_turn(facts, progress, inputs.record.platform.gate_update_seconds, inputs.now)

    def _image(self, inputs: Inputs, facts: Workload) -> str:
        """Return the gate image: the live one until the user edits the spec, so that an upgrade restarts no pods."""
        unchanged = facts.is_current(inputs.record)
        return facts.template.gate_image if unchanged and facts.template.gate_image else self._gate_image

    def _drifted(self, facts: Workload, progress: TemplateProgress, now: float) -> bool:
        """Return whether the pod template was changed outside the operator since its last write.

        The check uses a fingerprint of the API server's response. The stored template never equals the written one
        because of defaulting, and the generation also changes with every scaling.
        """
        if not progress.fingerprint:
            progress.fingerprint = facts.template.fingerprint
        changed = facts.template.fingerprint != progress.fingerprint
        return changed and not 0 <= now - progress.restored_at < RESTORE_EVERY_SECONDS

    async def _create(self, inputs: Inputs, body: Body, progress: TemplateProgress, wanted: str) -> DeploymentResult:
        """Create the Deployment. If one exists that the cache lacks, take it over or report the name conflict."""
        record = inputs.record
        try:
            response = await self._api.create(
                DEPLOYMENTS.path(record.namespace), body, field_manager=MANAGER, strict=True
            )
        except Conflict:
            found = await self._api.get(DEPLOYMENTS.path(record.namespace, record.name))
            if not _may_take(found, inputs):
                progress.refused_hash, progress.retry_at = wanted, inputs.now + NAME_RETRY_SECONDS
                progress.refused = Problem(Reason.NAME_TAKEN, deployment_taken(record.name), stalled=True)
                return DeploymentResult(progress.refused)
            # It is ours but has lost the label that the watch selects, or it is an orphan of this name.
            annotations = found["metadata"].get("annotations") or {}
            differs = annotations.get(TEMPLATE_HASH) != wanted or has_new_jobs(record, written_jobs(annotations))
            body["metadata"]["uid"] = found["metadata"]["uid"]
            await self._write(body, progress, inputs.now, template=differs)
            return DeploymentResult(applied=True)
        progress.own.wrote_deployment(response, inputs.now)
        progress.fingerprint = fingerprint(response["spec"]["template"])
        return DeploymentResult(created=True)

    async def _write(self, body: Body, progress: TemplateProgress, now: float, *, template: bool) -> tuple[str, ...]:
        """Update the Deployment to `body`, except for its replica count. Return the changed fields of its template.

        Args:
            body: The desired Deployment, with the uid of the live one.
            progress: Write state from earlier passes.
            now: Unix seconds.
            template: Whether to write the pod template too. A changed template starts a rollout.
        """
        metadata = body["metadata"]
        for attempt in range(1, _ATTEMPTS + 1):
            live = await self._api.get(DEPLOYMENTS.path(metadata["namespace"], metadata["name"]))
            try:
                response = await self._change(live, body, progress, now, template=template)
            except Conflict:
                # Usually only the Deployment's status has changed.
                if attempt == _ATTEMPTS or live["metadata"]["uid"] != metadata["uid"]:
                    raise
            else:
                break
        progress.own.wrote_deployment(response, now)
        if template:
            progress.fingerprint = fingerprint(response["spec"]["template"])
        return tuple(changed_fields(live["spec"]["template"], response["spec"]["template"], "spec.template"))

    async def _change(self, live: Body, body: Body, progress: TemplateProgress, now: float, *, template: bool) -> Body:
        """Patch the version that was read. Retry without the ownerReference or foreign fields if those are rejected."""
        path = DEPLOYMENTS.path(body["metadata"]["namespace"], body["metadata"]["name"])
        own, others = not progress.own.is_owner_refused(now) and not _is_owned(live, body), template
        refused = False
        while True:
            changes = _changes(live, body, template=template, others=others, own=own)
            try:
                response = await self._api.patch(path, changes, content_type=JSON, field_manager=MANAGER, strict=True)
            except Refused:
                if not own:
                    raise
                own, refused = False, True
            except Invalid:
                if not others:
                    raise
                others = False  # fields that others added may be incompatible with the new template
            else:
                progress.own.owner_refused_at = now if refused else progress.own.owner_refused_at
                return response


def _check_client_addresses(inputs: Inputs, body: Body) -> None:
    """Refuse a new gate that would hide the addresses that a Service preserves.

    A service that already has a gate keeps its releases and its scaling, and gets a condition instead. That includes
    one whose Deployment, or the gate in it, has to be restored.

    Raises:
        GateError: The gate is new, and the user has not said that the agent reads the forwarded headers.
    """
    workload = inputs.live.workload
    if workload is None:
        is_new = not inputs.record.status.get("selector")
    else:
        is_new = inputs.gate_args.agent is None and not workload.is_current(inputs.record)
    if not is_new or not inputs.live.preserving_services:
        return
    template = body["spec"]["template"]
    ports = hiding_ports(template["spec"])
    if problem := hidden_addresses(inputs.live.preserving_services, template["metadata"]["labels"], ports):
        raise GateError(f"spec.gate: {problem}")


def _with_kept_urls(build: Callable[[AgentDeploymentRecord], Body], inputs: Inputs, facts: Workload) -> Body:
    """Build the Deployment with the provider URLs that its pods must keep. Its hashes stay those of the user's spec."""
    record = inputs.record
    body = build(record)
    if kept := [each for each in inputs.unstated_urls if each.is_private or facts.is_current(record)]:
        spec = {**record.spec_raw, "template": with_urls(record.spec_raw["template"], kept)}
        body["spec"]["template"] = build(replace(record, spec_raw=spec))["spec"]["template"]
    return body


def _wakes_first(inputs: Inputs, facts: Workload, replicas: int) -> bool:
    """Return whether a write waits for a pod of the template that worked before sleep.

    A rolling update keeps that pod until a new one is ready, so whichever starts first serves. The old pod need not be
    ready, and may never be: the same deployment may have deleted its ConfigMap.
    """
    has_worked = facts.slept_with == facts.template.fingerprint
    has_pod = facts.replicas > 0 and any(not pod.terminating for pod in inputs.live.pods)
    is_kept = facts.ready or (has_pod and facts.max_surge != "0")
    return has_worked and replicas > 0 and not is_kept and not inputs.is_wake_failure_final


def _changes(live: Body, body: Body, *, template: bool, others: bool, own: bool) -> list[Body]:
    """Return the JSON patch from `live` to `body`, conditional on the resourceVersion of `live`.

    Args:
        live: The Deployment as it was read.
        body: The desired Deployment.
        template: Whether to write the template.
        others: Whether to keep the fields that others added to the template.
        own: Whether to set the ownerReference.
    """
    metadata, wanted = live["metadata"], body["metadata"]
    values: Body = {
        "/metadata/uid": wanted["uid"],
        "/metadata/resourceVersion": metadata["resourceVersion"],
        "/metadata/labels": {**(metadata.get("labels") or {}), **wanted["labels"]},
        "/metadata/annotations": {**(metadata.get("annotations") or {}), **wanted["annotations"]},
    }
    if own:
        (ours,) = wanted["ownerReferences"]
        owners = [each for each in metadata.get("ownerReferences") or () if each["uid"] != ours["uid"]]
        values["/metadata/ownerReferences"] = [*owners, ours]
    if template:
        desired_template = body["spec"]["template"]
        values["/spec/template"] = with_others(desired_template, live, OUR_MANAGERS) if others else desired_template
        # Otherwise the manager of a rollback would keep the fields that this write leaves unchanged.
        if (managers := without_rollbacks(live, OUR_MANAGERS)) != metadata.get("managedFields", []):
            values["/metadata/managedFields"] = managers
    # `add` replaces an existing value. For uid and resourceVersion it acts as a precondition.
    return [{"op": "add", "path": path, "value": value} for path, value in values.items()]


def _is_owned(live: Body, body: Body) -> bool:
    (ours,) = body["metadata"]["ownerReferences"]
    owners = live["metadata"].get("ownerReferences") or ()
    return any(each["uid"] == ours["uid"] and each.get("controller") for each in owners)


def _may_take(found: Body, inputs: Inputs) -> bool:
    """Return whether the Deployment is controlled by this object, or is an orphan with its selector."""
    selector = ((found["spec"].get("selector") or {}).get("matchLabels") or {}).get(NAME_LABEL)
    return may_manage(inputs.record, controller_uid(found), is_marked=selector == inputs.record.name)


def _rejection(error: Invalid) -> str:
    # For an undecodable patch, the API server quotes the whole object before it gives the reason.
    details = (
        f"{field}: {message}" if field != "patch" else message.rpartition('}": ')[2] for field, message in error.causes
    )
    causes = "; ".join(details)
    return f"The API server rejected spec.template. Correct these errors: {causes or error}"[:1000]


def _whole(seconds: float | None) -> int | None:
    return None if seconds is None else int(seconds)
