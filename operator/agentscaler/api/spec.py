"""The spec of an AgentDeployment, v1alpha1, and its parser.

Only `replicas` has a schema default, so that the API server does not fill in values that the framework preset should
derive. `replicas` needs one because the API server answers `/scale` with a 500 if the field is unset.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field, ValidationError

from agentscaler.api.disruption import DisruptionProtection
from agentscaler.api.gate import Gate
from agentscaler.api.jobs import Jobs
from agentscaler.api.objectives import Objectives
from agentscaler.api.rules import Model, Rule
from agentscaler.api.signals import Signals
from agentscaler.api.target import ScaleTargetRef
from agentscaler.api.template import PodTemplate
from agentscaler.api.tuning import Tuning
from agentscaler.api.values import DnsLabel

_QUEUE_WORKERS = ["celery", "n8n", "temporal"]
"""The frameworks that have defaults for externalDemand."""
_IMPLIED_QUEUES = ["celery", "n8n"]
"""Those whose defaults are complete, so that they have an external demand without the field."""
_REPLICAS = "has(self.tuning) && has(self.tuning.replicas)"

MAX_REPLICAS = 1000
MAX_NAME_LENGTH = 46
"""The longest name of a Deployment that is never truncated in the names of its pods, which have 63 characters."""


class BaseConfigMap(Model):
    """Reference to your own settings file for the framework. The operator never modifies it."""

    name: Annotated[str, Field(min_length=1, max_length=253)]
    """Name of a ConfigMap in the same namespace."""
    key: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """Key of the file in the ConfigMap. Effective default: the name of the framework's settings file."""


class Delivery(Model):
    """How changed settings reach the pods."""

    mode: Literal["Hot", "Restart"] | None = None
    """Hot updates the settings files in running pods. Restart rolls the Deployment, and requires spec.template.
    Effective default: Hot."""
    min_restart_interval_seconds: Annotated[int, Field(ge=60, le=604_800)] | None = None
    """Minimum time between restarts in mode Restart or for tuning.workers.variable, in seconds. Effective default:
    3600."""
    base_config_map: BaseConfigMap | None = None
    """Your own settings file for the framework. The operator delivers a copy with the tuned values applied, and never
    modifies the original. Effective default: an empty file."""


def _one_target(spec: AgentDeploymentSpec) -> bool:
    return (spec.template is None) != (spec.scale_target_ref is None)


def _container_exists(spec: AgentDeploymentSpec) -> bool:
    if spec.container is None or spec.template is None:
        return True
    return any(container.name == spec.container for container in spec.template.spec.containers)


def _restart_has_template(spec: AgentDeploymentSpec) -> bool:
    return spec.delivery is None or spec.delivery.mode != "Restart" or spec.template is not None


def _restart_is_stateless(spec: AgentDeploymentSpec) -> bool:
    return spec.delivery is None or spec.delivery.mode != "Restart" or spec.statefulness != "inMemory"


def _base_has_a_file(spec: AgentDeploymentSpec) -> bool:
    based = spec.delivery is not None and spec.delivery.base_config_map is not None
    return not based or spec.framework not in {None, "generic", "opentelemetry", *_QUEUE_WORKERS}


def _restart_has_no_call_limit(spec: AgentDeploymentSpec) -> bool:
    restarts = spec.delivery is not None and spec.delivery.mode == "Restart"
    return not restarts or spec.gate is None or spec.gate.max_concurrent_calls is None


def _window_covers_interval(spec: AgentDeploymentSpec) -> bool:
    window = spec.signals.window_seconds if spec.signals else None
    interval = spec.tuning.interval_seconds if spec.tuning else None
    return window is None or interval is None or window >= interval


def _zero_can_wake(spec: AgentDeploymentSpec) -> bool:
    replicas = spec.tuning.replicas if spec.tuning else None
    has_queue = spec.framework in _IMPLIED_QUEUES or (replicas is not None and replicas.external_demand is not None)
    takes_requests = spec.gate is not None and spec.gate.inbound is not False and spec.framework not in _QUEUE_WORKERS
    is_deployment = spec.scale_target_ref is None or spec.scale_target_ref.kind in {None, "Deployment"}
    return replicas is None or replicas.min != 0 or has_queue or (takes_requests and is_deployment)


def _variable_can_restart(spec: AgentDeploymentSpec) -> bool:
    if spec.tuning is None or spec.tuning.workers is None or spec.tuning.workers.variable is None:
        return True
    target = spec.scale_target_ref
    return spec.statefulness != "inMemory" and (target is None or target.kind in {None, "Deployment"})


def _demand_is_complete(spec: AgentDeploymentSpec) -> bool:
    demand = spec.tuning.replicas.external_demand if spec.tuning and spec.tuning.replicas else None
    return (
        demand is None or spec.framework in _QUEUE_WORKERS or None not in (demand.template, demand.target_per_replica)
    )


class AgentDeploymentSpec(Model):
    """Desired state of the agent service."""

    rules = (
        Rule(
            "has(self.template) != has(self.scaleTargetRef)",
            "exactly one of template and scaleTargetRef must be set: use template to have the operator create a "
            "Deployment, or scaleTargetRef to adopt an existing one",
            _one_target,
        ),
        Rule(
            "has(self.template) == has(oldSelf.template)",
            "cannot switch between template and scaleTargetRef: delete this object with "
            "`kubectl delete --cascade=orphan`, which keeps its pods, and create a new one",
        ),
        Rule(
            "!has(self.scaleTargetRef) || !has(oldSelf.scaleTargetRef) "
            "|| (self.scaleTargetRef.name == oldSelf.scaleTargetRef.name "
            "&& (has(self.scaleTargetRef.kind) ? self.scaleTargetRef.kind : 'Deployment') "
            "== (has(oldSelf.scaleTargetRef.kind) ? oldSelf.scaleTargetRef.kind : 'Deployment'))",
            "scaleTargetRef is immutable: delete this object and create a new one for the other workload",
            field_path=".scaleTargetRef",
        ),
        Rule(
            "!has(self.container) || !has(self.template) "
            "|| self.template.spec.containers.exists(c, c.name == self.container)",
            "container must name one of template.spec.containers: correct it or remove it",
            _container_exists,
            ".container",
        ),
        Rule(
            "!has(self.delivery) || !has(self.delivery.mode) || self.delivery.mode != 'Restart' || has(self.template)",
            "delivery.mode Restart requires template, because an adopted Deployment is never restarted: use Hot",
            _restart_has_template,
            ".delivery.mode",
        ),
        Rule(
            "!has(self.delivery) || !has(self.delivery.mode) || self.delivery.mode != 'Restart' "
            "|| !has(self.statefulness) || self.statefulness == 'none'",
            "delivery.mode Restart requires statefulness none, because a restart discards in-memory state: use Hot",
            _restart_is_stateless,
            ".delivery.mode",
        ),
        Rule(
            "!has(self.delivery) || !has(self.delivery.baseConfigMap) "
            "|| (has(self.framework) "
            "&& !(self.framework in ['generic', 'opentelemetry', 'celery', 'n8n', 'temporal']))",
            "delivery.baseConfigMap requires a framework that has its own settings file: set spec.framework",
            _base_has_a_file,
            ".delivery.baseConfigMap",
        ),
        Rule(
            "!has(self.gate) || !has(self.gate.maxConcurrentCalls) || !has(self.delivery) || !has(self.delivery.mode) "
            "|| self.delivery.mode != 'Restart'",
            "gate.maxConcurrentCalls requires delivery.mode Hot, because each pod's share changes with the replica "
            "count and every change would restart all pods: use Hot",
            _restart_has_no_call_limit,
            ".gate.maxConcurrentCalls",
        ),
        Rule(
            "!has(self.signals) || !has(self.signals.windowSeconds) || !has(self.tuning) "
            "|| !has(self.tuning.intervalSeconds) || self.signals.windowSeconds >= self.tuning.intervalSeconds",
            "signals.windowSeconds must be at least tuning.intervalSeconds: increase the window (60, 120, 300, "
            "600) or decrease the interval",
            _window_covers_interval,
            ".signals.windowSeconds",
        ),
        Rule(
            f"!({_REPLICAS} && has(self.tuning.replicas.min)) || self.tuning.replicas.min != 0 "
            f"|| has(self.tuning.replicas.externalDemand) "
            f"|| (has(self.framework) && self.framework in {_IMPLIED_QUEUES}) "
            "|| (has(self.gate) && (!has(self.gate.inbound) || self.gate.inbound) "
            f"&& !(has(self.framework) && self.framework in {_QUEUE_WORKERS}) && (!has(self.scaleTargetRef) "
            "|| !has(self.scaleTargetRef.kind) || self.scaleTargetRef.kind == 'Deployment'))",
            "min 0 requires externalDemand, or a Deployment that gets its requests through a gate, because nothing "
            "else can start a pod: add one of them, or set min to 1",
            _zero_can_wake,
            ".tuning.replicas.min",
        ),
        Rule(
            f"!({_REPLICAS} && has(self.tuning.replicas.externalDemand)) "
            f"|| (has(self.framework) && self.framework in {_QUEUE_WORKERS}) "
            "|| (has(self.tuning.replicas.externalDemand.template) "
            "&& has(self.tuning.replicas.externalDemand.targetPerReplica))",
            "externalDemand requires template and targetPerReplica: add both, or set framework to celery, n8n or "
            "temporal",
            _demand_is_complete,
            ".tuning.replicas.externalDemand",
        ),
        Rule(
            "!has(self.tuning) || !has(self.tuning.workers) || !has(self.tuning.workers.variable) "
            "|| ((!has(self.statefulness) || self.statefulness == 'none') && (!has(self.scaleTargetRef) "
            "|| !has(self.scaleTargetRef.kind) || self.scaleTargetRef.kind == 'Deployment'))",
            "variable restarts pods, so it requires a Deployment and statefulness none: set the variable in your own "
            "pod template instead",
            _variable_can_restart,
            ".tuning.workers.variable",
        ),
    )

    framework: (
        Literal[
            "generic",
            "langgraph",
            "opentelemetry",
            "aiagentsharp",
            "genericagents",
            "agentflow",
            "aiecs",
            "agentgraph",
            "celery",
            "n8n",
            "temporal",
        ]
        | None
    ) = None
    """Framework that the agent is built with. It selects the metric names, the defaults and the settings file.
    Effective default: generic. If the pods then export neither the agent contract nor the gate's metrics, the operator
    recognizes their exporter, and shows it in status.metrics."""
    template: PodTemplate | None = None
    """Pod template. The operator creates a Deployment from it with the same name as this object. Set either template or
    scaleTargetRef."""
    scale_target_ref: ScaleTargetRef | None = None
    """Existing workload to adopt: a Deployment, a StatefulSet, an Argo Rollout or any resource with a scale
    subresource. The operator never modifies its pod template, except for a restart annotation with
    tuning.workers.variable. Only apiVersion can be changed later."""
    container: DnsLabel | None = None
    """Name of the agent container. The operator reads its resource limits and memory use, and delivers the settings to
    it. Effective default: the container that mounts the settings (adopted Deployments), then the one in the
    `kubectl.kubernetes.io/default-container` annotation, then the first that is not a known sidecar."""
    gate: Gate | None = None
    """Adds the gate, a sidecar proxy that limits, queues and measures runs (agent requests). `gate: {}` enables it. For
    an adopted workload, add the gate with `agentscaler inject`. Effective default: no gate; the agent limits and
    measures its own runs."""
    replicas: Annotated[int, Field(ge=0, le=MAX_REPLICAS)] = 1
    """Number of pods. If tuning.replicas.mode is Auto, a change is applied once and autoscaling continues from that
    count. In Recommend and Off, the operator applies each value that you write. Until you write one, it keeps the
    current count: it does not apply the default, or a value left over from mode Auto.

    0 scales the service to zero and stops tuning until you set another value. While it is 0, neither requests nor
    schedules start pods.
    """
    statefulness: Literal["none", "inMemory"] | None = None
    """Whether pods keep state that is lost when they terminate. With inMemory, the operator scales in only when
    spec.replicas, a maximum or a schedule requires it. Effective default: none."""
    replace_leaking_pods: bool | None = None
    """If true, the operator replaces a pod whose memory grows with its age before the pod is OOMKilled. It adds a
    replica within tuning.replicas.max, waits until that is ready, and then drains the old pod. It has no effect with
    statefulness inMemory, or on a StatefulSet. Effective default: false; the MemoryLeak condition only reports the
    leak."""
    jobs: Jobs | None = None
    """What happens to running jobs when their pod terminates. It matters for background jobs, and for pods that export
    no job durations, such as most queue workers."""
    disruption_protection: DisruptionProtection | None = None
    """Marks pods whose runs would outlast the termination grace period as not to be disrupted by Karpenter and the
    cluster autoscaler. `disruptionProtection: {}` enables it. Effective default: no pod is marked."""
    objectives: Objectives | None = None
    """Service level objectives (SLOs). The operator aims to meet them at the lowest cost."""
    prometheus: DnsLabel | None = None
    """Name of the Prometheus server to query, from the operator's configuration. Effective default: the operator's
    default server."""
    signals: Signals | None = None
    """How the operator reads the agent's metrics from Prometheus."""
    tuning: Tuning | None = None
    """Mode and bounds of each setting that the operator tunes."""
    delivery: Delivery | None = None
    """How changed settings reach the pods."""
    paused: bool | None = None
    """If true, the operator stops tuning all settings. Effective default: false."""
    paused_scale_in: bool | None = None
    """If true, the operator does not reduce replicas or workers, except to relieve memory pressure. The cache can still
    shrink to free memory. Effective default: false."""
    paused_scale_out: bool | None = None
    """If true, the operator does not increase replicas, workers or the cache. Effective default: false."""

    @property
    def allows_sleep(self) -> bool:
        """Whether the service has a gate and may run without pods."""
        replicas = self.tuning.replicas if self.tuning is not None else None
        return self.gate is not None and replicas is not None and replicas.min == 0


class SpecError(ValueError):
    """An invalid spec. The message names each invalid field and the fix."""


def parse_spec(raw: Mapping[str, Any]) -> AgentDeploymentSpec:
    """Parse and validate the spec of an object from its decoded JSON.

    Raises:
        SpecError: The spec violates the schema or a rule. A stored object can predate the CRD that would reject it.
    """
    try:
        return AgentDeploymentSpec.model_validate(raw)
    except ValidationError as error:
        raise SpecError(
            "; ".join(_describe_error(dict(detail)) for detail in error.errors(include_url=False))
        ) from None


def _describe_error(detail: Mapping[str, Any]) -> str:
    path = "spec"
    for part in detail["loc"]:
        # Pydantic adds the type of a union branch to the location; it is not part of the field path.
        if part not in {"int", "str"}:
            path += f"[{part}]" if isinstance(part, int) else f".{part}"
    context = detail.get("ctx", {})
    fix = "remove it or correct its name" if detail["type"] == "extra_forbidden" else ""
    return f"{path}{context.get('field_path', '')}: {detail['msg']}{f': {fix}' if fix else ''}"
