"""Turns the gauge on which the autoscaler scales into `signals.overrides.inFlight`.

That is safe only for a gauge of running work. A gauge of waiting work is 0 on a busy pod, which would then be removed.
"""

from __future__ import annotations

import re
from typing import Any, Final

from agentscaler.signals.running_gauges import CUMULATIVE, suggests_running_work
from agentscaler_cli.adopt.draft import PodMetric
from agentscaler_cli.inputs.advice import Advice, as_patch, found
from agentscaler_cli.inputs.subject import Subject
from agentscaler_cli.terminal.notes import Note

_JOBS: Final = re.compile(r"(^|_)(jobs?|tasks?|activity|activities)($|_)")


def of_autoscaler(subject: Subject, *, only_jobs: bool = False) -> Advice | None:
    """Return the first gauge of the autoscaler that clearly counts running work.

    Args:
        subject: The workload.
        only_jobs: Whether the gauge has to count the jobs of a queue. One of requests is 0 on a busy queue worker.
    """
    candidates = (each for each in _exported(subject) if not only_jobs or _JOBS.search(each.name.lower()))
    metric = next((each for each in candidates if _counts_running_work(each, subject)), None)
    if metric is None:
        return None
    capacity = f" Its target gives a pod a capacity of {metric.target}." if metric.target else ""
    seen = found(f"the pods export {metric.name}, on which the autoscaler scales. It counts as their runs.{capacity}")
    return Advice((seen,), _fields(metric), carried=metric.origin)


def as_notes(subject: Subject) -> tuple[Note, ...]:
    """Return the fields for each gauge of the autoscaler that has not become the input."""
    return tuple(
        Note(
            f"The autoscaler scales on {each.name}, which the pods export. Use it only if it counts the work that a "
            "pod is running: a gauge of waiting work is 0 on a busy pod. In that case, merge these fields, and use no "
            "gate. Remove each field that is null here, because it would turn off the recognition of exporters.",
            as_patch(_fields(each)),
        )
        for each in _exported(subject)
    )


def _exported(subject: Subject) -> list[PodMetric]:
    names = subject.survey.names or ()
    return [each for each in subject.draft.pod_metrics if each.name in names and not each.name.endswith(CUMULATIVE)]


def candidates(subject: Subject) -> tuple[Note, ...]:
    """Return the pods' gauges that may count running work, with their values. Only the user knows if one does."""
    values = subject.survey.running_gauges
    if not values:
        return ()
    text = (
        "These gauges of the pods may count running work. Each value is the sum over all pods. If one counts every "
        "open run, including streams, name it in spec.signals.overrides.inFlight, with kind: Gauge."
    )
    return (Note(text, "\n".join(f"{name} {value:g}" for name, value in values)),)


def _counts_running_work(metric: PodMetric, subject: Subject) -> bool:
    return suggests_running_work(metric.name, subject.survey.names or (), metric.matchers.values())


def _fields(metric: PodMetric) -> dict[str, Any]:
    override = {"metric": metric.name, "kind": "Gauge", **({"matchers": metric.matchers} if metric.matchers else {})}
    capacity = {"tuning.workers.initial": metric.target} if metric.target else {}
    # Beside this override, any mode of these settings tells the operator that the agent reads them. It would then
    # ignore an exporter, including one whose series appear only with the first request.
    without_modes = dict.fromkeys(("tuning.workers.mode", "tuning.cache", "tuning.circuitBreaker"))
    return {"signals.overrides.inFlight": override, **capacity, **without_modes}
