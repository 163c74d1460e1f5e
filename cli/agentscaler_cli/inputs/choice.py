"""Chooses the inputs of a workload: the queue in which its work waits, and the metrics that show the running work."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from agentscaler.frameworks import langgraph, temporal
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.signature import likely_framework, metric_names
from agentscaler.policy.choices import DEFAULT_FRAMEWORK
from agentscaler_cli.inputs import gate, gauges, grace, queues, scraping
from agentscaler_cli.inputs.advice import DEMAND, Advice, as_patch, found, with_pods
from agentscaler_cli.inputs.subject import Subject
from agentscaler_cli.terminal.notes import Note

_LANGGRAPH_VARIABLES: Final = Note(
    "The server exports the durations and errors of runs only with the first of these variables. The second makes it "
    "update its metrics more often, so that the operator reacts sooner.",
    'EXPOSE_INTERNAL_METRICS_PROMETHEUS: "true"\nSTATS_INTERVAL_SECS: "5"',
)
_TEMPORAL_SLOTS: Final = Note(
    "The operator adds the running activities to the backlog. Set externalDemand.targetPerReplica and "
    "tuning.workers.initial to the activities that a pod runs at a time."
)
_TEMPORAL_BACKLOG: Final = Note(
    "The pods do not show the tasks that wait. If Prometheus scrapes your Temporal server, add these fields with the "
    "name of the task queue. Set tuning.workers.initial to the activities that a pod runs at a time.",
    as_patch({f"{DEMAND}.parameters.taskQueue": "QUEUE"}),
)


def choose(subject: Subject) -> Advice:
    """Return the input of a workload. If there is none, the notes say why."""
    trigger = queues.of_trigger(subject)
    queue = trigger or queues.of_worker(subject)
    pods = gate.already_added(subject) or _recognized(subject, accepts_fallback=False) or _preset(subject)
    has_only_contract = subject.survey.has_contract and not gate.already_added(subject)
    # Pods that serve requests as well keep that input, unless KEDA scales them on the queue.
    if queue is not None and DEMAND in queue.fields and (trigger or not pods or has_only_contract):
        advice = with_pods(queue, _running_jobs(subject, queue.fields[DEMAND]))
    else:
        advice = (
            pods
            or queue
            or _recognized(subject, accepts_fallback=True)
            or gauges.of_autoscaler(subject)
            or gate.for_requests(subject)
        )
    advice = replace(advice, notes=(*advice.notes, *grace.notes(subject)))
    if DEMAND in advice.fields:  # A queue needs no metrics of the pods.
        return advice
    unused_gauges = () if advice.carried else (*gauges.as_notes(subject), *gauges.candidates(subject))
    return replace(advice, notes=(*scraping.problems(subject), *advice.notes, *unused_gauges))


def _running_jobs(subject: Subject, demand: Mapping[str, Any]) -> Advice | None:
    """Return the metrics of the pods that count the jobs of a queue. Those of requests are 0 on a busy worker."""
    names = subject.survey.names or frozenset()
    slots = [each for each in metric_names(temporal.PRESET.metrics, ("in_flight",)) if each in names]
    if demand["template"] == "temporal-backlog" and slots:
        seen = found(f"the pods export their running activities in {slots[0]}, which the framework temporal reads.")
        return Advice((seen, _TEMPORAL_SLOTS), {"framework": temporal.PRESET.name})
    if subject.survey.has_contract and not gate.already_added(subject):
        return _recognized(subject, accepts_fallback=False)
    return None if "runningTemplate" in demand else gauges.of_autoscaler(subject, only_jobs=True)


def _recognized(subject: Subject, *, accepts_fallback: bool) -> Advice | None:
    """Return the advice for pods whose metrics the operator finds itself.

    Args:
        subject: The workload.
        accepts_fallback: Whether a mesh sidecar or a guessed histogram is enough. A preset or a queue shows more.
    """
    if subject.survey.has_contract:
        return Advice((found("the pods export the metrics of the agent contract, so no field is needed."),))
    exporter = subject.survey.exporter
    if exporter is None or (exporter.is_fallback and not accepts_fallback):
        return None
    if subject.worker_sign and not exporter.has_runs:  # It measures only the probes of a worker.
        return None
    seen = found(f"the operator recognizes the pods' exporter, {exporter.name}, so no field is needed.")
    return Advice((seen, *(Note(f"Warning: {each}") for each in exporter.warnings)))


def _preset(subject: Subject) -> Advice | None:
    names = subject.survey.names or frozenset()
    framework = likely_framework(DEFAULT_FRAMEWORK, names)
    if not framework:
        return None
    metrics = PRESETS[framework].metrics
    exported = [each for each in metric_names(metrics) if _is_exported(each, names)]
    notes = [found(f"the pods export {', '.join(exported) or 'the metrics'} of the framework {framework}.")]
    has_durations = any(_is_exported(each, names) for each in metric_names(metrics, ("duration",)))
    if framework == langgraph.PRESET.name and not has_durations:
        notes.append(_LANGGRAPH_VARIABLES)
    if framework == temporal.PRESET.name:
        notes.append(_TEMPORAL_BACKLOG)
    return Advice(tuple(notes), {"framework": framework})


def _is_exported(metric: str, names: frozenset[str]) -> bool:
    return metric in names or f"{metric}_count" in names
