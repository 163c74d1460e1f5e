"""The Markdown report, with each figure's ratio to KEDA and its target."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from benchmarks.live import validity
from benchmarks.live.analysis import DELAY_SECONDS, Figures, figures
from benchmarks.live.arms import ASYNC, KEDA_RETRIES, SDK, THREADS, Agent, Scaler
from benchmarks.live.plan import TIMEOUT_SECONDS
from benchmarks.live.recording import Recording

P95_TARGETS = {THREADS: (1.25, 1.0), ASYNC: (1.05, 1.05)}
"""The highest acceptable ratio to KEDA in the first and in the second burst."""
POD_MINUTES_TARGETS = {THREADS: 0.75, ASYNC: 1.0}
LOST_RUNS_TARGET = 0.25
NEVER = '\nFor a scale-out, "never" means not during the burst. For a scale-in, it means not before the load ends.'


@dataclass(frozen=True)
class Row:
    """A figure and its comparison with KEDA.

    Attributes:
        relation: `ratio` divides by KEDA's value, and `difference` subtracts it. Otherwise there is no comparison.
        target: The highest acceptable result of the comparison.
    """

    title: str
    value: Callable[[Figures], float]
    template: str = "{:.0f}"
    relation: str = ""
    target: float | None = None

    def cell(self, own: Figures) -> str:
        value = self.value(own)
        return self.template.format(value) if math.isfinite(value) else "never"

    def comparison(self, own: Figures, keda: Figures) -> str:
        """Return the comparison, in bold if it misses the target."""
        value, reference = self.value(own), self.value(keda)
        if not self.relation:
            return ""
        if math.isinf(value) or math.isinf(reference) or (self.relation == "ratio" and not reference):
            text, missed = (
                "equal" if value == reference else "worse" if value > reference else "better",
                value > reference,
            )
        elif self.relation == "ratio":
            text, missed = f"{value / reference:.2f} x", value / reference > (self.target or 0)
        else:
            text, missed = f"{value - reference:+.0f} s", value - reference > (self.target or 0)
        return f"**{text}**" if missed and self.target is not None else text

    def target_cell(self) -> str:
        if self.target is None:
            return ""
        return f"at most {self.target:.2f} x" if self.relation == "ratio" else "no later"


def _burst_rows(agent: Agent, index: int) -> Iterator[Row]:
    name = ("First burst", "Second burst")[index]
    yield Row(f"{name}: p95", lambda f: f.bursts[index].p95_seconds, "{:.1f} s", "ratio", P95_TARGETS[agent][index])
    yield Row(f"{name}: replicas at its start", lambda f: f.bursts[index].replicas_at_start)
    # An autoscaler that kept its pods need not scale out in the second burst, so only the first has a target.
    target = None if index else 0.0
    yield Row(f"{name}: first scale-out", lambda f: f.bursts[index].scale_out_seconds, "{:.0f} s", "difference", target)


def _rows(agent: Agent) -> list[Row]:
    if agent == SDK:
        return [
            Row("Failed runs", lambda f: f.failed, relation="ratio", target=LOST_RUNS_TARGET),
            Row("p95", lambda f: f.p95_seconds, "{:.1f} s", "ratio"),
            Row("Pod-minutes", lambda f: f.pod_minutes, "{:.1f}", "ratio"),
            Row("Most pods", lambda f: f.peak_pods),
        ]
    return [
        *_burst_rows(agent, 0),
        *_burst_rows(agent, 1),
        Row("Pod-minutes", lambda f: f.pod_minutes, "{:.1f}", "ratio", POD_MINUTES_TARGETS[agent]),
        Row("Most pods", lambda f: f.peak_pods),
        Row("Failed runs", lambda f: f.failed, relation="ratio"),
        Row(f"Runs delayed by more than {DELAY_SECONDS:.0f} s", lambda f: f.delayed, relation="ratio"),
        Row("Back at one pod after the second burst", lambda f: f.one_pod_seconds, "{:.0f} s", "difference"),
    ]


def _table(agent: Agent, results: Mapping[Scaler, Figures]) -> str:
    keda = results[Scaler.KEDA]
    others = {scaler: own for scaler, own in results.items() if scaler is not Scaler.KEDA}
    header = ["Figure", "KEDA", *(cell for scaler in others for cell in (scaler.label, "vs. KEDA")), "Target"]
    lines = [header, ["---"] * len(header)]
    for row in _rows(agent):
        cells = [cell for own in others.values() for cell in (row.cell(own), row.comparison(own, keda))]
        lines.append([row.title, row.cell(keda), *cells, row.target_cell()])
    unqueued = " and ".join(f"{burst.unqueued_p95_seconds:.1f} s" for burst in keda.bursts)
    note = f"Without any wait, p95 in the bursts would be {unqueued}."
    if agent == SDK:
        note = f"Its agent retries each call {KEDA_RETRIES} times, and the agent behind the gate twice."
    return (
        f"## {agent.title}\n\n"
        f"Each arm got {keda.runs} runs. KEDA's target is {agent.keda_target} in-flight requests per pod. "
        f"{note}\n\n"
    ) + "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _verdict(recording: Recording) -> str:
    if problems := validity.problems(recording):
        return "**This run is invalid. Do not use its figures.**\n\n" + "\n".join(f"- {each}" for each in problems)
    busiest = max(share for _, share in validity.cpu_shares(recording.cpu))
    return (
        f"The run is valid. The machine's CPU was at most {busiest:.0%} busy over {validity.CPU_WINDOW_SECONDS:.0f} s, "
        f"and no pod stayed Pending for more than {validity.MAX_PENDING_SECONDS:.0f} s."
    )


def markdown(recording: Recording) -> str:
    setup = recording.setup
    results = {arm: figures(setup.plan, recording.runs_of(arm), recording.samples_of(arm)) for arm in setup.arms}
    command = "make bench-live" + " OUTAGE=1" * setup.plan.has_outage
    if setup.baseline:
        command += f" BASELINE={setup.baseline}"
    agents = dict.fromkeys(arm.agent for arm in setup.arms)
    sections = [
        "# Agentscaler beside KEDA " + ("in a provider outage" if setup.plan.has_outage else "on a real cluster"),
        (
            f"`{command}` wrote this page on {setup.date}, on {setup.machine}.\n"
            f"It ran commit {setup.baseline or setup.commit} "
            f"beside KEDA {setup.keda_version} on Kubernetes {setup.kubernetes_version}.\n"
            f"The load lasted {setup.plan.seconds / 60:.0f} minutes and had the seed {setup.plan.seed}.\n"
            "The [README](README.md#make-bench-live) describes the method and its limits."
        ),
        _verdict(recording),
        (
            f"A missed target is bold. In a p95, a failed run counts as {TIMEOUT_SECONDS:.0f} s."
            + NEVER * bool(setup.plan.bursts)
        ),
        *(_table(agent, {arm.scaler: own for arm, own in results.items() if arm.agent == agent}) for agent in agents),
        f"## Timeline\n\n![Open runs, pods, latency and CPU use over time]({setup.page}.svg)",
    ]
    return "\n\n".join(sections) + "\n"
