"""Stage 1, resolve: turns a spec into a policy and a request for signals. It runs again only after a change."""

from __future__ import annotations

import json
from dataclasses import replace
from math import inf
from typing import Final

from agentscaler.controller.tracked_object import TrackedObject
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import ReplicaPolicy
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.policy import choices, mapping
from agentscaler.policy.resolve import Resolved, resolve
from agentscaler.signals.query.request import SignalRequest, overrides_of

REQUIRED: Final = frozenset({SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_60})
"""The signals without which demand is unknown."""
_BLOCKS: Final = ("objectives", "signals", "tuning")
_MAX_KNOWN: Final = 256
_known: dict[str, Resolved] = {}
"""Recently resolved specs, by their `status.effective`."""


def resolve_spec(tracked: TrackedObject) -> None:
    """Update the object's resolved spec and signal request, if its spec or the metrics of its pods have changed."""
    record = tracked.record
    if tracked.resolved_generation < 0:
        tracked.found_metrics = mapping.from_status(record.status)
    has_same_metrics = tracked.resolved is None or tracked.resolved.found_metrics is tracked.found_metrics
    if record.generation == tracked.resolved_generation and has_same_metrics:
        return
    known_container = tracked.request.container if tracked.request is not None else ""
    tracked.resolved = tracked.request = None
    if record.spec is not None:
        resolved = _shared(resolve(record.spec, tracked.found_metrics))
        tracked.resolved, tracked.request = resolved, _request(record, resolved, known_container)
    tracked.resolved_generation = record.generation


def _shared(resolved: Resolved) -> Resolved:
    """Return an equal value whose large parts are those of an earlier one, because most services are tuned alike."""
    if len(_known) >= _MAX_KNOWN:
        _known.clear()
    # The pod template and the gate's container can be large, and would outlive their object here.
    small = replace(resolved, spec=resolved.spec.model_copy(update={"template": None, "gate": None}))
    first = _known.setdefault(json.dumps(resolved.effective), small)
    policy = first.policy if first.policy == resolved.policy else resolved.policy
    blocks = {name: block for name in _BLOCKS if (block := getattr(first.spec, name)) == getattr(resolved.spec, name)}
    return replace(resolved, spec=resolved.spec.model_copy(update=blocks), policy=policy, effective=first.effective)


def _can_idle(replicas: ReplicaPolicy) -> bool:
    """Return whether the service ever waits for a job without pods. A schedule with a maximum of zero stops it."""
    return replicas.min == 0 or any(each.min == 0 and each.max != 0 for each in replicas.schedules)


def _request(record: AgentDeploymentRecord, resolved: Resolved, known_container: str) -> SignalRequest:
    assert record.spec is not None
    policy = resolved.policy
    spec = mapping.with_metrics(record.spec, resolved.found_metrics)
    overrides = overrides_of(spec.signals)
    wait, latency = policy.objectives.queue_wait, policy.objectives.latency
    external = choices.external(spec)
    template, running = (external.template or "", external.running_template or "") if external else ("", "")
    return SignalRequest(
        uid=record.uid,
        namespace=record.namespace,
        workload=record.target_name,
        server=choices.server(spec),
        preset=choices.exporter(spec),
        container=choices.container(spec) or known_container,
        window_seconds=policy.window_seconds,
        queue_wait_quantile=wait.quantile if wait is not None else None,
        queue_wait_target_seconds=wait.target_seconds if wait is not None else None,
        latency_quantile=latency.quantile if latency is not None else None,
        latency_target_seconds=latency.target_seconds if latency is not None else None,
        overrides=overrides,
        has_builtin_overrides=bool(overrides) and not overrides_of(record.spec.signals),
        external_template=template,
        external_target=policy.replicas.external_target or inf,
        has_min_zero=_can_idle(policy.replicas),
        running_template="" if running == template else running,
        external_parameters=tuple(sorted((external.parameters or {}).items())) if external is not None else (),
        gated=spec.gate is not None,
        required=REQUIRED if policy.counts_runs else REQUIRED - {SignalName.REQUEST_RATE_60},
    )
