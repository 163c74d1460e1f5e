"""Starts and stops the standby, and tells it where the agent's pods are."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from agentscaler.api.gate import Gate
from agentscaler.controller.sleep.state import SleepState
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.kube.client.api import APPLY, JSON, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound, Refused, problem_of, sentence
from agentscaler.kube.client.paths import DEPLOYMENTS, PODS, SERVICES
from agentscaler.kube.manifests.owned_objects import MANAGER, TOUCHED, labels_of, owner_of
from agentscaler.kube.manifests.ownership import has_labels_of
from agentscaler.kube.manifests.standby import BACKENDS, ready_service, standby_deployment, standby_name
from agentscaler.kube.manifests.template_identity import fingerprint
from agentscaler.kube.read.live_state import StandbyFacts
from agentscaler.kube.read.workload import Workload
from agentscaler_gate.standby_messages import Backends
from agentscaler_gate.transport.address import Address

_RETRY_SECONDS: Final = 60.0
_REFRESH_SECONDS: Final = 1.0
"""How long a kubelet may take to write an annotation to the standby's file."""
NOTICE_SECONDS: Final = 2 * _REFRESH_SECONDS
"""How long a standby has to read of a failed wake before it is stopped. A terminating pod gets no updates."""
_RELEASE_SECONDS: Final = 30.0
"""How long a ReplicaSet may take to try again after a pod has released its quota."""

Dismiss = Callable[[str, str], Awaitable[None]]
"""Tells the terminating standby with this IP address and pod uid to stop waiting."""


class _CannotStartError(Exception):
    """The message names the cause and the remedy."""


class StandbyWriter:
    """The only writer of standbys. Its problems keep a service awake, and block nothing else."""

    def __init__(self, api: KubeApi, gate_image: str, dismiss: Dismiss) -> None:
        self._api = api
        self._dismiss = dismiss
        self._gate_image = gate_image

    async def write(self, inputs: Inputs, outcome: Outcome, state: SleepState) -> bool:
        """Make the standby follow the decision, and return whether anything was written. Never raises a `KubeError`."""
        facts, workload = inputs.live.standby, inputs.live.workload
        if facts is None or workload is None:
            return False
        await self._dismiss_if_in_the_way(inputs, facts, state)
        written = False
        try:
            written = await self._name_pods(inputs, facts, _backends(inputs, workload, outcome), state)
            written |= await self._take_over(inputs, facts, state)
            if inputs.decision is not None and inputs.is_new_decision:
                written |= await self._follow(inputs, facts, workload, outcome, state)
            elif inputs.decision is None and inputs.standby is not None and inputs.standby.may_block_pod:
                written |= await self._stop(inputs, facts, state)
        except _CannotStartError as error:
            state.standby_problem, state.standby_failed_at = str(error), inputs.now
        except KubeError as error:
            if problem_of(error).stalled:  # Any other write is repeated in the next pass.
                state.standby_problem = f"The operator cannot write the standby. {sentence(str(error))}"
                state.standby_failed_at = inputs.now
        return written

    async def _dismiss_if_in_the_way(self, inputs: Inputs, facts: StandbyFacts, state: SleepState) -> None:
        """End parking in an evicted standby that alone blocks the first pod. Its annotation no longer reaches it."""
        if not facts.terminating:
            return
        # If the end of another pod makes enough room, the evicted standby can still hand its requests over.
        if facts.pods or facts.terminating[1:] or any(pod.terminating for pod in inputs.live.pods):
            state.other_pod_seen_at = inputs.now
        pod, is_alone = facts.terminating[0], not 0 <= inputs.now - state.other_pod_seen_at < _RELEASE_SECONDS
        if is_alone and pod.address and inputs.standby is not None and inputs.standby.may_block_pod:
            await self._dismiss(pod.address, pod.uid)

    async def _take_over(self, inputs: Inputs, facts: StandbyFacts, state: SleepState) -> bool:
        """Become the owner of a restored standby. If that is refused, the standby is managed all the same."""
        live = facts.deployment
        if live is None or facts.is_foreign or live.controller or state.own.is_owner_refused(inputs.now):
            return False
        body = {"metadata": {"uid": live.uid, "ownerReferences": [owner_of(inputs.record)]}}
        try:
            await self._api.patch(DEPLOYMENTS.path(live.namespace, live.name), body, field_manager=MANAGER)
        except Refused:
            state.own.owner_refused_at = inputs.now
            return False
        return True

    async def _name_pods(self, inputs: Inputs, facts: StandbyFacts, wanted: Backends, state: SleepState) -> bool:
        """Annotate the standby's pods until they have read the list.

        A kubelet can miss an update, and would then refresh the file only at its next sync, a minute or more later.
        """
        backends, reported = wanted.encode(), replace(wanted, has_failed=False).encode()
        outdated = [pod for pod in facts.pods if pod.backends != backends]
        if not outdated and all(each == reported for each in inputs.followed_backends):
            state.standby_told_at = None
            return False
        if not outdated and 0 <= inputs.now - (state.standby_told_at or 0.0) < _REFRESH_SECONDS:
            return False
        state.standby_told_at = inputs.now
        state.standby_changed_at = inputs.now if outdated else state.standby_changed_at
        for pod in outdated or facts.pods:
            annotations = {BACKENDS: backends} if outdated else {TOUCHED: f"{inputs.now:.0f}"}
            body = {"metadata": {"uid": pod.uid, "annotations": annotations}}
            with suppress(NotFound, Conflict):  # The pod is gone.
                await self._api.patch(PODS.path(inputs.record.namespace, pod.name), body, field_manager=MANAGER)
        return True

    async def _follow(
        self, inputs: Inputs, facts: StandbyFacts, workload: Workload, outcome: Outcome, state: SleepState
    ) -> bool:
        record, gate = inputs.record, inputs.gate
        assert inputs.decision is not None
        if not inputs.decision.standby:
            state.standby_problem = ""
            return await self._stop(inputs, facts, state)
        if state.standby_problem and 0 <= inputs.now - state.standby_failed_at < _RETRY_SECONDS:
            return False
        basis = fingerprint([workload.template.fingerprint, record.spec_raw.get("gate"), inputs.standby_labels])
        is_current = facts.is_running and facts.deployment is not None and facts.deployment.applied_hash == basis
        # A standby that is replaced cannot hand over its requests, so no update starts during a wake.
        is_waking = facts.is_running and bool(outcome.replicas) and not inputs.live.ready_replicas
        writes = gate is not None and inputs.standby_labels is not None and not is_current and not is_waking
        if gate is not None and writes:
            await self._ensure_service(inputs, workload)
            await self._start(inputs, facts, gate, basis)
        state.standby_problem = ""
        return writes

    async def _stop(self, inputs: Inputs, facts: StandbyFacts, state: SleepState) -> bool:
        if inputs.wake_failure and not inputs.is_wake_failure_final:
            if any(pod.terminating for pod in inputs.live.pods):
                state.old_pod_seen_at = inputs.now
            if 0 <= inputs.now - state.old_pod_seen_at < _RELEASE_SECONDS:
                return False  # The pod from before sleep uses a share of the quota, which it is about to release.
        if inputs.wake_failure and 0 <= inputs.now - state.standby_changed_at < NOTICE_SECONDS:
            return False  # It has to read of the failure first, or it would wait for the pod that it blocks.
        if facts.is_running:
            path = DEPLOYMENTS.path(inputs.record.namespace, standby_name(inputs.record))
            body = {"metadata": {"labels": labels_of(inputs.record)}, "spec": {"replicas": 0}}
            await self._api.patch(path, body, field_manager=MANAGER)
        return facts.is_running

    async def _ensure_service(self, inputs: Inputs, workload: Workload) -> None:
        body = ready_service(inputs.record, workload.selected_labels, workload.template.gate_args.listen_port)
        name = body["metadata"]["name"]
        path = SERVICES.path(workload.namespace, name)
        with suppress(NotFound):
            if not has_labels_of(await self._api.get(path), inputs.record.name):
                raise _CannotStartError(f"The standby needs the name of Service {name}. Rename that Service.")
        try:
            await self._api.patch(path, body, content_type=APPLY, field_manager=MANAGER, force=True)
        except Refused as error:
            raise _CannotStartError(
                f"The standby needs the headless Service {name} to find pods after an eviction. Allow one more Service "
                f"in this namespace. {sentence(str(error))}"
            ) from error

    async def _start(self, inputs: Inputs, facts: StandbyFacts, gate: Gate, basis: str) -> None:
        record, live, name = inputs.record, facts.deployment, standby_name(inputs.record)
        taken = _CannotStartError(f"The standby needs the name of Deployment {name}. Rename that Deployment.")
        if facts.is_foreign:
            raise taken
        template = (await self._api.get(DEPLOYMENTS.path(record.namespace, record.target_name)))["spec"]["template"]
        template["metadata"] = {**template["metadata"], "labels": inputs.standby_labels}
        body = standby_deployment(record, gate, template, self._gate_image, basis)
        if live is None:
            try:
                await self._api.create(DEPLOYMENTS.path(record.namespace), body, field_manager=MANAGER)
            except Conflict:
                raise taken from None
            return
        values = {
            "/metadata/uid": live.uid,  # a precondition
            **{f"/metadata/annotations/{k.replace('/', '~1')}": v for k, v in body["metadata"]["annotations"].items()},
            **{f"/metadata/labels/{k.replace('/', '~1')}": v for k, v in labels_of(record).items()},
            "/spec/replicas": 1,
            "/spec/minReadySeconds": body["spec"]["minReadySeconds"],
            "/spec/template": body["spec"]["template"],
        }
        changes = [{"op": "add", "path": path, "value": value} for path, value in values.items()]
        await self._api.patch(
            DEPLOYMENTS.path(record.namespace, name), changes, content_type=JSON, field_manager=MANAGER
        )


def _backends(inputs: Inputs, workload: Workload, outcome: Outcome) -> Backends:
    """Return the annotation. The pods of a service that has just been scaled to zero are about to terminate."""
    port, replicas = workload.template.gate_args.listen_port, outcome.replicas or 0
    pods = [pod for pod in inputs.live.pods if replicas and pod.address and not pod.terminating]
    ready = tuple(Address(pod.address, port) for pod in pods if pod.ready)
    starting = tuple(Address(pod.address, port) for pod in pods if not pod.ready)
    workers = inputs.decision.settings.workers if inputs.decision is not None and 0 < len(ready) < replicas else None
    return Backends(ready, starting, workers, has_failed=bool(inputs.wake_failure))
