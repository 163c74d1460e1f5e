"""Converts an HTTPScaledObject of KEDA's HTTP add-on."""

from __future__ import annotations

from typing import Final

from agentscaler_cli.adopt.draft import Body, Draft, mapping

_DEFAULT_MAX_REPLICAS: Final = 100
_TARGETS: Final = ("scalingMetric", "targetPendingRequests")
_ROUTING: Final = ("host", "hosts", "pathPrefixes", "headers")
"""They configure the add-on's proxy, which the steps of the switch replace."""


def convert_http_scaled_object(draft: Draft, spec: Body, _annotations: Body) -> None:
    """Carry over the bounds."""
    replicas = mapping(spec.get("replicas"), "spec.replicas")
    draft.carry_bound("spec.replicas.max", "max", replicas.get("max", _DEFAULT_MAX_REPLICAS))
    draft.carry_bound("spec.replicas.min", "min", replicas.get("min") or 1)
    if not replicas.get("min"):
        draft.omit("spec.replicas.min (0)", "min is 1. To scale to zero, add spec.gate, and then set min: 0.")
    draft.checks.append(
        "The proxy of KEDA's HTTP add-on rejects the requests of this service once its HTTPScaledObject is gone. When "
        "you switch, first route the requests directly to your Service."
    )
    for name in _TARGETS:
        if name in spec:
            draft.omit(f"spec.{name}", "The operator measures what a pod can serve. Set spec.objectives instead.")
    draft.omit_unknown("spec", spec, ("scaleTargetRef", "replicas", *_TARGETS, *_ROUTING))
