"""Applies the metrics that the operator has found for an object to its spec, and stores them in `status.metrics`.

A recognized exporter becomes a set of overrides, so the later stages need not know where a mapping came from.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from pydantic import ValidationError

from agentscaler.api.signals import MAX_MATCHERS, Override, Signals
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.api.status import MetricsStatus
from agentscaler.api.tuning import Tuning, Workers
from agentscaler.frameworks.recognition import RunMethod
from agentscaler.policy import choices

INPUTS: Final = ("requests", "failedRequests", "duration", "latency", "inFlight")
"""The overrides that an exporter of request metrics provides."""
METRICS_ONLY: Final = "opentelemetry"
"""The preset for pods that export metrics and read no settings."""
NEEDS_GATE: Final = (
    "The operator tunes only the replica count. To tune workers, the cache and the circuit breaker, and to measure "
    "queue wait, add spec.gate."
)
NEEDS_GATE_WITH_VARIABLE: Final = "To tune the cache and the circuit breaker, and to measure queue wait, add spec.gate."
_SIGNS_OF_CONTRACT: Final = frozenset({"appliedGeneration", "workerLimit"})
"""The overrides of an agent that reads its settings, and only has other names for the contract's metrics."""
_NO_GAUGE: Final = Override(metric="agentscaler_no_gauge", kind="Gauge")
"""It has no series, so the runs in flight are derived. The preset's own gauge would count only POST requests."""


@dataclass(frozen=True, slots=True)
class FoundMetrics:
    """What the operator has found out about the metrics of pods that do not export the agent contract."""

    exporter: str = ""
    """Empty if the pods have none that is known, or if the spec rules recognition out."""
    inputs: Mapping[str, Override] = field(default_factory=dict)
    """The exporter's metrics, before overrides."""
    warnings: tuple[str, ...] = ()
    confirmed_for: str = ""
    """A fingerprint of the release and the spec whose runs have confirmed this. Empty until runs have."""
    run_method: RunMethod | None = None
    """Which requests have turned out to be the runs. It outlasts releases."""


@dataclass(frozen=True, slots=True)
class MetricCheck:
    """Why the operator looks at the series of an object's pods."""

    recognizes: bool
    """Whether the spec leaves the choice of metrics to the operator."""
    overrides: Mapping[str, Override]
    """The user's overrides of the inputs, each of which must match a series."""


def own_overrides(spec: AgentDeploymentSpec) -> dict[str, Override]:
    """Return the user's overrides of the inputs."""
    overrides = (spec.signals.overrides if spec.signals is not None else None) or {}
    return {name: overrides[name] for name in INPUTS if name in overrides}


def may_recognize(spec: AgentDeploymentSpec) -> bool:
    """Return whether the spec leaves the choice of metrics to the operator."""
    if spec.framework is not None or not _measures_own_runs(spec):
        return False
    overrides = (spec.signals.overrides if spec.signals is not None else None) or {}
    if not _SIGNS_OF_CONTRACT.isdisjoint(overrides):
        return False
    # An agent whose load is mapped and whose settings are configured may read them without reporting that.
    return not (overrides.keys() & {"requests", "inFlight"} and _configures_settings(spec))


def check_of(spec: AgentDeploymentSpec) -> MetricCheck | None:
    """Return what to look for in the pods' series, or None if there is neither an exporter nor an override to find."""
    check = MetricCheck(may_recognize(spec), own_overrides(spec))
    return check if check.recognizes or (check.overrides and _measures_own_runs(spec)) else None


def applies(spec: AgentDeploymentSpec, found: FoundMetrics | None) -> bool:
    """Return whether the pods are known to export only request metrics, although the spec does not say so."""
    return found is not None and may_recognize(spec) and bool(found.inputs or own_overrides(spec))


def inputs_of(spec: AgentDeploymentSpec, found: FoundMetrics) -> dict[str, Override]:
    """Return the metric of each input: the user's override if there is one, and otherwise the exporter's."""
    recognized = found.inputs if may_recognize(spec) else {}
    own = own_overrides(spec)
    inputs = {**recognized, **own}
    if "requests" in own and "failedRequests" not in own and recognized:
        del inputs["failedRequests"]
        if failed := _failures_among(own["requests"], recognized):
            inputs["failedRequests"] = failed
    return {name: inputs[name] for name in INPUTS if name in inputs}


def with_metrics(spec: AgentDeploymentSpec, found: FoundMetrics | None) -> AgentDeploymentSpec:
    """Return the spec as if the user had written what the operator has found."""
    if found is None or not applies(spec, found):
        return spec
    signals = spec.signals or Signals()
    tuning = spec.tuning or Tuning()
    workers = tuning.workers or Workers()
    mode = (workers.mode or "Auto") if workers.variable else "Off"
    overrides = {**(signals.overrides or {}), **inputs_of(spec, found)}
    if found.run_method == "Any":
        overrides.setdefault("inFlight", _NO_GAUGE)
    return spec.model_copy(
        update={
            "framework": METRICS_ONLY,
            "signals": signals.model_copy(update={"overrides": overrides}),
            "tuning": tuning.model_copy(update={"workers": workers.model_copy(update={"mode": mode})}),
        }
    )


def to_status(spec: AgentDeploymentSpec, found: FoundMetrics | None) -> dict[str, Any] | None:
    """Return `status.metrics`."""
    if found is None or check_of(spec) is None:
        return None
    inputs = inputs_of(spec, found)
    is_recognized = may_recognize(spec) and bool(found.exporter)
    message = NEEDS_GATE_WITH_VARIABLE if choices.workers_variable(spec) else NEEDS_GATE
    status = {
        "exporter": found.exporter if is_recognized else None,
        "runMethod": found.run_method if is_recognized else None,
        "inputs": _dumped(inputs),
        "exporterInputs": _dumped(found.inputs) if is_recognized and own_overrides(spec) else None,
        "warnings": list(found.warnings),
        "message": message if applies(spec, found) or spec.framework == METRICS_ONLY else None,
        "confirmedFor": found.confirmed_for,
    }
    return {key: value for key, value in status.items() if value} if inputs else None


def from_status(status: Mapping[str, Any]) -> FoundMetrics | None:
    """Return what an object's status has stored, or None if it has nothing that this version can read."""
    try:
        stored = MetricsStatus.model_validate(status.get("metrics"))
    except ValidationError:
        return None
    inputs = (stored.exporter_inputs or stored.inputs or {}) if stored.exporter else {}
    if stored.exporter and not {"requests", "failedRequests"} <= inputs.keys():
        return None
    return FoundMetrics(
        stored.exporter or "", inputs, stored.warnings or (), stored.confirmed_for or "", stored.run_method
    )


def _measures_own_runs(spec: AgentDeploymentSpec) -> bool:
    """Return whether the load comes from the pods' own metrics, and neither from a gate nor from a queue."""
    return spec.gate is None and spec.jobs is None and choices.external(spec) is None


def _configures_settings(spec: AgentDeploymentSpec) -> bool:
    tuning = spec.tuning or Tuning()
    workers = tuning.workers or Workers()
    blocks = (workers.mode, workers.variable, tuning.cache, tuning.circuit_breaker, spec.delivery)
    return any(each is not None for each in blocks)


def _failures_among(requests: Override, recognized: Mapping[str, Override]) -> Override | None:
    """Select the failed ones among the user's runs. The exporter's own selection would give a ratio of other runs."""
    ended = recognized["requests"]
    failed = recognized["failedRequests"]
    of_status = dict((failed.matchers or {}).items() - (ended.matchers or {}).items())
    own = requests.matchers or {}
    if requests.metric != failed.metric or own.keys() & of_status.keys() or len(own) >= MAX_MATCHERS:
        return None
    return requests.model_copy(update={"matchers": own | of_status})


def _dumped(inputs: Mapping[str, Override]) -> dict[str, Any]:
    return {name: each.model_dump(mode="json", by_alias=True, exclude_none=True) for name, each in inputs.items()}
