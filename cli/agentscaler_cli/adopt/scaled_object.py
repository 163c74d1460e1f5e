"""Converts a KEDA ScaledObject."""

from __future__ import annotations

from typing import Final

from agentscaler.api.schedules import MAX_SCHEDULES
from agentscaler.core.constraints.schedules import zone
from agentscaler_cli.adopt.cron import windows
from agentscaler_cli.adopt.draft import Body, Draft, UnsupportedError, mapping, mappings
from agentscaler_cli.adopt.hpa import CUSTOM_METRIC, NO_RESOURCE_TARGET, carry_behavior
from agentscaler_cli.adopt.objectives import carry_objective
from agentscaler_cli.adopt.queues import QUEUES, Options

_DEFAULT_MAX_REPLICAS: Final = 100
_RESOURCES: Final = ("cpu", "memory")
_SCHEDULES: Final = "tuning.replicas.schedules"
_ANNOTATION: Final = "autoscaling.keda.sh/"
_CARRIED: Final = ("scaleTargetRef", "minReplicaCount", "maxReplicaCount", "pollingInterval", "fallback", "triggers")
_COOLDOWN: Final = "The operator has its own delay before it scales to zero. behavior.scaleDown can slow scale-in."
_WITHOUT_EQUIVALENT: Final = {
    "cooldownPeriod": _COOLDOWN,
    "initialCooldownPeriod": _COOLDOWN,
    "idleReplicaCount": "There is no separate idle count. To scale to zero, set min: 0 together with externalDemand.",
}
_ADVANCED_WITHOUT_EQUIVALENT: Final = {
    "restoreToOriginalReplicaCount": (
        "Deleting the ScaledObject resets the workload to the count that it had before KEDA. Pause the ScaledObject "
        "instead, or set this field to false before you delete it or its owner."
    ),
    "scalingModifiers": "Write the formula in PromQL as a demand template, and set tuning.replicas.externalDemand.",
}


def convert_scaled_object(draft: Draft, spec: Body, annotations: Body) -> None:
    """Carry over the bounds, behavior, fallback, objectives, cron triggers and first queue trigger."""
    draft.carry_bound("spec.maxReplicaCount", "max", spec.get("maxReplicaCount", _DEFAULT_MAX_REPLICAS))
    draft.carry_bound("spec.minReplicaCount", "min", spec.get("minReplicaCount") or None)
    advanced = mapping(spec.get("advanced"), "spec.advanced")
    combined = bool(mapping(advanced.get("scalingModifiers"), "spec.advanced.scalingModifiers").get("formula"))
    triggers = enumerate(mappings(spec.get("triggers"), "spec.triggers"))
    lost = [each.get("type") for index, each in triggers if not _trigger(draft, index, each, combined=combined)]
    if not spec.get("minReplicaCount"):
        _scale_to_zero(draft, can_wake=all(each in _RESOURCES for each in lost))
    draft.carry("spec.pollingInterval", "tuning.intervalSeconds", spec.get("pollingInterval"))
    _fallback(draft, mapping(spec.get("fallback"), "spec.fallback"))
    origin = "spec.advanced.horizontalPodAutoscalerConfig"
    config = mapping(advanced.get("horizontalPodAutoscalerConfig"), origin)
    carry_behavior(draft, f"{origin}.behavior", config.get("behavior"))
    draft.omit_unknown(origin, config, ("behavior", "name"))
    _omit(draft, "spec.advanced", advanced, _ADVANCED_WITHOUT_EQUIVALENT, ("horizontalPodAutoscalerConfig",))
    _omit(draft, "spec", spec, _WITHOUT_EQUIVALENT, (*_CARRIED, "advanced"))
    _pauses(draft, annotations)


def _omit(draft: Draft, origin: str, fields: Body, reasons: dict[str, str], carried: tuple[str, ...]) -> None:
    for name, why in reasons.items():
        if name in fields and fields[name] is not False and fields[name] != {}:
            draft.omit(f"{origin}.{name}", why)
    draft.omit_unknown(origin, fields, (*reasons, *carried))


def _trigger(draft: Draft, index: int, trigger: Body, *, combined: bool) -> bool:
    """Convert a trigger, and return whether its equivalent can start the first pod. An objective cannot."""
    kind = str(trigger.get("type"))
    origin = f"spec.triggers[{index}] ({' '.join(str(trigger[key]) for key in ('type', 'name') if key in trigger)})"
    options = Options(mapping(trigger.get("metadata"), f"spec.triggers[{index}].metadata"))
    if kind not in {"cron", "prometheus", *QUEUES}:
        draft.omit(
            origin, NO_RESOURCE_TARGET if kind in _RESOURCES else f"It has no built-in template. {CUSTOM_METRIC}"
        )
        return False
    if combined:
        draft.omit(origin, "It is an input of spec.advanced.scalingModifiers. See that entry.")
        return False
    try:
        match kind:
            case "cron":
                carried = _cron(draft, origin, options)
            case "prometheus":
                carried = carry_objective(draft, origin, trigger, options)
            case _:
                carried = _queue(draft, origin, trigger, options)
    except UnsupportedError as error:
        draft.omit(origin, str(error))
        return False
    if carried and (unread := options.unread()):
        draft.omit(origin, f"These options have no equivalent: {', '.join(unread)}. Check whether you need them.")
    return carried and kind != "prometheus"


def _cron(draft: Draft, origin: str, options: Options) -> bool:
    found = windows(options.require("start"), options.require("end"))
    time_zone, desired = options.require("timezone"), options.require("desiredReplicas")
    if zone(time_zone) is None:
        raise UnsupportedError(f"The time zone {time_zone} is unknown. Use an IANA name such as Europe/Berlin.")
    if not (desired.isascii() and desired.isdecimal()):
        raise UnsupportedError("Its desiredReplicas is not a whole number. Correct it, and convert again.")
    existing = draft.replicas.get("schedules", [])
    if len(existing) + len(found.schedules) > MAX_SCHEDULES:
        raise UnsupportedError(
            f"It needs {len(found.schedules)} schedules, and an AgentDeployment has at most {MAX_SCHEDULES} in total. "
            f"Write fewer, longer windows in {_SCHEDULES}."
        )
    if not found.alternates:
        draft.checks.append(
            f"Check the schedules from {origin}. Its starts and ends do not alternate, and KEDA then treats it as "
            "active whenever the next end comes before the next start."
        )
    # A schedule overrides the bounds, whereas KEDA keeps desiredReplicas within them.
    minimum = max(draft.replicas.get("min", 0), min(int(desired), draft.replicas.get("max", int(desired))))
    added = [{**each, "timeZone": time_zone, "min": minimum} for each in found.schedules]
    return draft.carry(origin, _SCHEDULES, [*existing, *added])


def _queue(draft: Draft, origin: str, trigger: Body, options: Options) -> bool:
    if "externalDemand" in draft.replicas:
        raise UnsupportedError("An AgentDeployment follows one queue. Define a demand template that adds them up.")
    if trigger.get("metricType", "AverageValue") != "AverageValue":
        raise UnsupportedError("Its target is not per pod. Set tuning.replicas.externalDemand with targetPerReplica.")
    queue = QUEUES[trigger["type"]](options)
    if not draft.carry(origin, "tuning.replicas.externalDemand", queue.demand):
        return False
    draft.add_input_check(
        f"Have Prometheus scrape {queue.exporter}, because the operator does not connect to the broker. If that runs "
        f"in another namespace, set parameters.exporterNamespace. {queue.caveat}"
    )
    if "runningTemplate" not in queue.demand:
        draft.add_input_check(queue.without_running)
    return True


def _scale_to_zero(draft: Draft, *, can_wake: bool) -> None:
    """Allow zero replicas only if every trigger that could start a pod was carried over."""
    origin, schedules = "spec.minReplicaCount (0)", draft.replicas.get("schedules", [])
    if can_wake and "externalDemand" in draft.replicas:
        draft.carry_bound(origin, "min", 0)
        return
    draft.carry_bound(origin, "min", 1)
    if "externalDemand" not in draft.replicas:
        draft.checks.append(
            "Apply this while KEDA is still active. Otherwise a workload that KEDA has left at zero pods "
            "counts as stopped by hand, and stays stopped until you scale it."
        )
    if can_wake and schedules:
        # Where windows overlap, the highest min applies.
        draft.carry(origin, _SCHEDULES, [*schedules, {"name": "idle", "start": "00:00", "end": "24:00", "min": 0}])
    else:
        draft.omit(origin, "min is 1, because not every trigger has an equivalent that starts a pod. 0 needs a queue.")


def _fallback(draft: Draft, fallback: Body) -> None:
    if fallback:
        values = {name: fallback.get(name) for name in ("failureThreshold", "replicas")}
        draft.carry("spec.fallback", "tuning.replicas.fallback", values)
    if fallback.get("behavior", "currentReplicasIfHigher") != "currentReplicasIfHigher":
        draft.omit("spec.fallback.behavior", "The fallback never scales in, as with currentReplicasIfHigher.")


def _pauses(draft: Draft, annotations: Body) -> None:
    for name, value in annotations.items():
        origin, switch = f"Annotation {name}", name.removeprefix(_ANNOTATION)
        if switch == name or str(value).lower() == "false":
            continue
        if field := {"paused-scale-in": "pausedScaleIn", "paused-scale-out": "pausedScaleOut"}.get(switch):
            draft.carry(origin, field, value=True)
        else:
            draft.omit(origin, "Mode Recommend does not scale either. To fix the count later, use mode Off.")
