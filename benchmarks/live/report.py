"""The Markdown report, with each figure's ratio to KEDA and its target."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from benchmarks.live import validity
from benchmarks.live.analysis import DELAY_SECONDS, Figures, Outcome, figures
from benchmarks.live.arms import KEDA_RETRIES, OVERLOAD_AGENTS, SDK, Agent, Scaler
from benchmarks.live.plan import FULL, TIMEOUT_SECONDS
from benchmarks.live.recording import Recording, Setup

# Each target is the highest acceptable ratio to KEDA.
THREADS_P95_TARGET = 1.0
ASYNC_P95_TARGET = 1.05
THREADS_POD_MINUTES_TARGET = 0.6
ASYNC_POD_MINUTES_TARGET = 0.85
OUTAGE_POD_MINUTES_TARGET = 1.5
LOST_RUNS_TARGET = 0.25
OVERLOAD_P95_TARGET = 1.25
BOTH_FAIL = (
    "\nIf both arms fail more than 5% of the runs, that hides their difference. The comparison is then the higher of"
    "\ntwo ratios: that of the failed runs, and that of the p95 of the other runs."
)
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
        return self.format(self.value(own))

    def format(self, value: float) -> str:
        return self.template.format(value) if math.isfinite(value) else "never"

    def comparison(self, own: Figures, keda: Figures) -> str:
        """Return the comparison, in bold if it misses the target."""
        return self.compare(self.value(own), self.value(keda))

    def compare(self, value: float, reference: float) -> str:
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


@dataclass(frozen=True)
class P95Row:
    """A p95 that still tells two arms apart if it is the timeout for both."""

    title: str
    outcome: Callable[[Figures], Outcome]
    template: str = "{:.1f} s"
    target: float | None = None

    @property
    def _plain(self) -> Row:
        return Row(self.title, lambda f: self.outcome(f).p95_seconds, self.template, "ratio", self.target)

    def cell(self, own: Figures) -> str:
        outcome, text = self.outcome(own), self._plain.cell(own)
        if not outcome.is_p95_a_failure:
            return text
        others = f", others {self.template.format(outcome.successful_p95_seconds)}" * (outcome.failed < outcome.count)
        return f"{text} ({outcome.failed / outcome.count:.0%} failed{others})"

    def comparison(self, own: Figures, keda: Figures) -> str:
        ours, theirs = self.outcome(own), self.outcome(keda)
        if not (ours.is_p95_a_failure and theirs.is_p95_a_failure):
            return self._plain.comparison(own, keda)
        # The p95 of the successful runs alone would reward the arm that refuses more.
        if ours.failed / theirs.failed < ours.successful_p95_seconds / theirs.successful_p95_seconds:
            return self._plain.compare(ours.successful_p95_seconds, theirs.successful_p95_seconds)
        return self._plain.compare(ours.failed, theirs.failed)

    def target_cell(self) -> str:
        return self._plain.target_cell()


def _overload_rows(agent: Agent) -> Iterator[Row | P95Row]:
    yield P95Row("All runs: p95", lambda f: f.runs, target=OVERLOAD_P95_TARGET)
    yield P95Row("First burst: p95", lambda f: f.bursts[0].runs, target=OVERLOAD_P95_TARGET)
    yield P95Row("Second burst: p95", lambda f: f.bursts[1].runs, target=OVERLOAD_P95_TARGET)
    yield Row("Failed runs before the first burst", lambda f: f.failed_before_first_burst, relation="ratio")
    yield Row("Failed runs in the first burst", lambda f: f.bursts[0].runs.failed, relation="ratio")
    yield Row("Failed runs after the first burst", lambda f: f.failed_after_first_burst, relation="ratio", target=1.0)
    if agent.is_mcp:
        yield P95Row("Quick calls: p95", lambda f: f.quick_calls, "{:.3f} s")
        yield Row("Failed quick calls", lambda f: f.quick_calls.failed, relation="ratio")
    yield Row("Pod-minutes", lambda f: f.pod_minutes, "{:.1f}", "ratio")
    yield Row("Most pods", lambda f: f.peak_pods)


def _burst_rows(agent: Agent, index: int) -> Iterator[Row]:
    name = ("First burst", "Second burst")[index]
    p95_target = THREADS_P95_TARGET if agent.threads else ASYNC_P95_TARGET
    yield Row(f"{name}: p95", lambda f: f.bursts[index].runs.p95_seconds, "{:.1f} s", "ratio", p95_target)
    yield Row(f"{name}: replicas at its start", lambda f: f.bursts[index].replicas_at_start)
    # An autoscaler that kept its pods need not scale out in the second burst, so only the first has a target.
    target = None if index else 0.0
    yield Row(f"{name}: first scale-out", lambda f: f.bursts[index].scale_out_seconds, "{:.0f} s", "difference", target)


def _rows(agent: Agent) -> Sequence[Row | P95Row]:
    if agent in OVERLOAD_AGENTS:
        return list(_overload_rows(agent))
    if agent == SDK:
        return [
            Row("Failed runs", lambda f: f.runs.failed, relation="ratio", target=LOST_RUNS_TARGET),
            Row("p95", lambda f: f.runs.p95_seconds, "{:.1f} s", "ratio"),
            Row("Pod-minutes", lambda f: f.pod_minutes, "{:.1f}", "ratio"),
            Row(
                "Pod-minutes since the outage began",
                lambda f: f.pod_minutes_since_outage,
                "{:.1f}",
                "ratio",
                OUTAGE_POD_MINUTES_TARGET,
            ),
            Row("Most pods", lambda f: f.peak_pods),
        ]
    return burst_load_rows(agent)


def burst_load_rows(agent: Agent) -> list[Row]:
    """Return the rows of an agent under the load with two bursts."""
    pod_minutes_target = THREADS_POD_MINUTES_TARGET if agent.threads else ASYNC_POD_MINUTES_TARGET
    return [
        *_burst_rows(agent, 0),
        *_burst_rows(agent, 1),
        Row("Pod-minutes", lambda f: f.pod_minutes, "{:.1f}", "ratio", pod_minutes_target),
        Row("Most pods", lambda f: f.peak_pods),
        Row("Failed runs", lambda f: f.runs.failed, relation="ratio"),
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
    note = f"Without any wait{' or CPU work' * bool(agent.cpu_limit_cores)}, p95 in the bursts would be {unqueued}."
    quick_calls = f" and {keda.quick_calls.count} quick calls" * agent.is_mcp
    if agent == SDK:
        note = f"Its agent retries each call {KEDA_RETRIES} times, and the agent behind the gate twice."
    return (
        f"## {agent.title}\n\n"
        f"Each arm got {keda.runs.count} runs{quick_calls}. "
        f"KEDA's target is {agent.keda_target} in-flight requests per pod.\n{note}\n\n"
    ) + "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _verdict(recording: Recording) -> str:
    if problems := validity.problems(recording):
        return "**This run is invalid. Do not use its figures.**\n\n" + "\n".join(f"- {each}" for each in problems)
    busiest = max(share for _, share in validity.cpu_shares(recording.cpu))
    return (
        f"The run is valid. The machine's CPU was at most {busiest:.0%} busy over {validity.CPU_WINDOW_SECONDS:.0f} s, "
        f"and no pod stayed Pending for more than {validity.MAX_PENDING_SECONDS:.0f} s."
    )


def _command(setup: Setup) -> str:
    return (
        "make bench-live"
        + " OUTAGE=1" * setup.plan.has_outage
        + " OVERLOAD=1" * setup.overload
        + f' AGENTS="{" ".join(setup.agents)}"' * bool(setup.agents)
        + f" SEED={setup.plan.seed}" * (setup.plan.seed != FULL.seed)
        + f" BASELINE={setup.baseline}" * bool(setup.baseline)
    )


def markdown(recording: Recording) -> str:
    setup = recording.setup
    results = {
        arm: figures(setup.plan, recording.runs_of(arm), recording.samples_of(arm), recording.quick_calls_of(arm))
        for arm in setup.arms
    }
    subject = "with agents that a burst overloads" if setup.overload else "on a real cluster"
    agents = dict.fromkeys(arm.agent for arm in setup.arms)
    sections = [
        "# Agentscaler beside KEDA " + ("in a provider outage" if setup.plan.has_outage else subject),
        (
            f"`{_command(setup)}` wrote this page on {setup.date}, on {setup.machine}.\n"
            f"It ran commit {setup.baseline or setup.commit} "
            f"beside KEDA {setup.keda_version} on Kubernetes {setup.kubernetes_version}.\n"
            f"The load lasted {setup.plan.seconds / 60:.0f} minutes and had the seed {setup.plan.seed}.\n"
            "[Comparison with KEDA](README.md#comparison-with-keda) describes the method and its limits."
        ),
        _verdict(recording),
        (
            f"A missed target is bold. In a p95, a failed run counts as {TIMEOUT_SECONDS:.0f} s."
            + (BOTH_FAIL if agents.keys() & OVERLOAD_AGENTS else NEVER * bool(setup.plan.bursts))
        ),
        *(_table(agent, {arm.scaler: own for arm, own in results.items() if arm.agent == agent}) for agent in agents),
        f"## Timeline\n\n![Open runs, pods, latency and CPU use over time]({setup.page}.svg)",
    ]
    return "\n\n".join(sections) + "\n"
