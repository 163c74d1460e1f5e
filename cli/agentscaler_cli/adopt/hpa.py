"""Converts a HorizontalPodAutoscaler of autoscaling/v1, v2beta1, v2beta2 or v2."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any, Final

from agentscaler.files.manifest_objects import at
from agentscaler.kube.read.autoscalers import DIRECTIONS, is_disabled
from agentscaler_cli.adopt.draft import Body, Draft, mapping, mappings
from agentscaler_cli.adopt.pod_metrics import record_hpa_metric

NO_RESOURCE_TARGET: Final = (
    "The operator scales on concurrent runs or on a queue, not on CPU or memory use. A service that answers requests "
    "can set spec.objectives instead."
)
CUSTOM_METRIC: Final = (
    "If it is a gauge of the runs in each pod, --prometheus prints it as spec.signals.overrides.inFlight. If it counts "
    "waiting jobs, define a demand template for it and set tuning.replicas.externalDemand. Otherwise set "
    "spec.objectives."
)
_V1_ANNOTATION: Final = "autoscaling.alpha.kubernetes.io/"
"""autoscaling/v1 keeps the fields of later versions as JSON in annotations with this prefix."""
_FIELDS: Final = (
    "scaleTargetRef",
    "minReplicas",
    "maxReplicas",
    "metrics",
    "behavior",
    "targetCPUUtilizationPercentage",
)


def convert_hpa(draft: Draft, spec: Body, annotations: Body) -> None:
    """Carry over the bounds and the behavior of an HPA."""
    draft.carry_bound("spec.maxReplicas", "max", spec.get("maxReplicas"))
    if spec.get("minReplicas") == 0:
        draft.omit("spec.minReplicas", "Only a queue can start a pod, so min is 1. Set externalDemand, then min: 0.")
    draft.carry_bound("spec.minReplicas", "min", spec.get("minReplicas") or 1)
    carry_behavior(draft, "spec.behavior", spec.get("behavior") or _annotated(draft, annotations, "behavior"))
    metrics = mappings(spec.get("metrics") or _annotated(draft, annotations, "metrics"), "spec.metrics")
    if "targetCPUUtilizationPercentage" in spec:
        draft.omit(
            f"spec.targetCPUUtilizationPercentage ({spec['targetCPUUtilizationPercentage']})", NO_RESOURCE_TARGET
        )
    elif not metrics:
        draft.omit("The default target of 80% CPU", NO_RESOURCE_TARGET)
    for index, metric in enumerate(metrics):
        kind, origin = str(metric.get("type")), f"spec.metrics[{index}]"
        source = mapping(metric.get(_lower_first(kind)), origin)
        name = source.get("name") or source.get("metricName") or mapping(source.get("metric"), origin).get("name")
        origin = f"{origin} ({kind} {name})"
        draft.omit(origin, NO_RESOURCE_TARGET if kind.endswith("Resource") else CUSTOM_METRIC)
        record_hpa_metric(draft, origin, source)
    draft.omit_unknown("spec", spec, _FIELDS)


def carry_behavior(draft: Draft, origin: str, behavior: Any) -> None:
    """Carry over an HPA's `behavior` field by field, so that one invalid value does not lose the others."""
    directions = {name: mapping(rules, f"{origin}.{name}") for name, rules in mapping(behavior, origin).items()}
    if is_disabled(directions):  # The autoscaler was switched off, and the operator would never scale either.
        for each in DIRECTIONS:
            del directions[each]["selectPolicy"]
    elif at(directions, "scaleUp", "selectPolicy") == "Disabled":  # Something else has added the pods so far.
        del directions["scaleUp"]["selectPolicy"]
        draft.omit(
            f"{origin}.scaleUp.selectPolicy", "The operator would never add a pod. For that, set spec.pausedScaleOut."
        )
    for direction, rules in directions.items():
        for name, value in rules.items():
            written = f"{Decimal(str(value)):f}" if name == "tolerance" and isinstance(value, float) else value
            draft.carry(f"{origin}.{direction}.{name}", f"tuning.replicas.behavior.{direction}.{name}", written)


def _annotated(draft: Draft, annotations: Body, name: str) -> Any:
    try:
        # The API server writes the behavior with Go's field names, such as ScaleUp.
        text = annotations.get(_V1_ANNOTATION + name, "null")
        return json.loads(text, object_pairs_hook=lambda pairs: {_lower_first(key): value for key, value in pairs})
    except (TypeError, ValueError):
        draft.omit(f"Annotation {_V1_ANNOTATION}{name}", "It is not JSON. Export the HPA as autoscaling/v2.")
        return None


def _lower_first(name: str) -> str:
    return name[:1].lower() + name[1:]
