"""Takes the first input that fits a workload."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from agentscaler.frameworks import langgraph
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.signature import likely_framework, metric_names
from agentscaler.policy.choices import DEFAULT_FRAMEWORK
from agentscaler_cli.adopt.notes import Note
from agentscaler_cli.inject.suitability import volume_warnings
from agentscaler_cli.inputs import gate, gauges, queues, scraping
from agentscaler_cli.inputs.advice import DEMAND, Advice, found
from agentscaler_cli.inputs.subject import Subject

_LANGGRAPH_VARIABLES: Final = Note(
    "The server exports the durations and errors of runs only with the first of these variables. The second makes it "
    "update its metrics more often, so that the operator reacts sooner.",
    'EXPOSE_INTERNAL_METRICS_PROMETHEUS: "true"\nSTATS_INTERVAL_SECS: "5"',
)


def choose(subject: Subject) -> Advice:
    """Return the input of a workload. If there is none, the notes say why."""
    advice = (
        queues.of_trigger(subject)
        or gate.already_added(subject)
        or _recognized(subject, accepts_fallback=False)
        or _preset(subject)
        or queues.of_worker(subject)
        or _recognized(subject, accepts_fallback=True)
        or gauges.of_autoscaler(subject)
        or gate.for_requests(subject)
    )
    advice = replace(advice, notes=(*advice.notes, *map(Note, volume_warnings(subject.workload, subject.claims))))
    if DEMAND in advice.fields:  # A queue needs no metrics of the pods.
        return advice
    unused_gauges = () if advice.carried else gauges.as_comments(subject)
    return replace(advice, notes=(*scraping.problems(subject), *advice.notes, *unused_gauges))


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
    return Advice(tuple(notes), {"framework": framework})


def _is_exported(metric: str, names: frozenset[str]) -> bool:
    return metric in names or f"{metric}_count" in names
