"""Checks that a run measured the autoscalers, and not a limit of the machine or a fault of the benchmark.

The report declares a run invalid, and the exit code is 1, in these cases:

- The machine's CPU was more than 90% busy over any 30 seconds.
- A pod stayed Pending for more than 30 seconds.
- KEDA's HPA had no metrics for more than 30 seconds.
- The load generator sent a run more than 1 second late, or runs, quick calls or samples are missing.
- For the agent with a CPU limit: Prometheus has no CPU usage of its container, or no pod of an arm was throttled.
- One of KEDA's pods with a CPU limit missed two scrapes in a row, so that KEDA saw too few runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

from benchmarks.live import scraped
from benchmarks.live.arms import Arm, Scaler
from benchmarks.live.plan import QUICK_CALLS_PER_RUN
from benchmarks.live.recording import CpuTime, Recording

CPU_WINDOW_SECONDS = 30.0
MAX_CPU_SHARE = 0.9
MAX_PENDING_SECONDS = 30.0
MAX_LAG_SECONDS = 1.0
MAX_GAP_SECONDS = 15.0
MAX_NO_METRICS_SECONDS = 30.0
"""The longest time for which KEDA may have no metrics: two periods of the HPA controller."""
MAX_SCRAPE_GAP_SECONDS = 40.0
"""Allows one failed scrape, but not two in a row."""


def problems(recording: Recording) -> list[str]:
    """Return the reasons why the run is invalid. The list is empty for a valid run."""
    found = []
    second, share = max(cpu_shares(recording.cpu), key=lambda each: each[1], default=(0.0, 0.0))
    if share > MAX_CPU_SHARE:
        found.append(
            f"The machine's CPU was saturated: {share:.0%} busy in the {CPU_WINDOW_SECONDS:.0f} s before second "
            f"{second:.0f}. Stop other work, or use a machine with more cores."
        )
    lag = max((run.lag_seconds for run in recording.runs), default=0.0)
    if lag > MAX_LAG_SECONDS:
        found.append(f"The load generator sent a run {lag:.1f} s late.")
    return [*found, *(problem for arm in recording.setup.arms for problem in _arm_problems(recording, arm))]


def cpu_shares(times: Sequence[CpuTime]) -> list[tuple[float, float]]:
    """Return the end of each sliding window, and the share of CPU time that was busy in it."""
    shares, first = [], 0
    for end in times:
        while first + 1 < len(times) and end.second - times[first + 1].second >= CPU_WINDOW_SECONDS:
            first += 1
        start = times[first]
        if end.second - start.second >= CPU_WINDOW_SECONDS:
            shares.append((end.second, (end.busy_ticks - start.busy_ticks) / (end.total_ticks - start.total_ticks)))
    return shares


def _arm_problems(recording: Recording, arm: Arm) -> Iterator[str]:
    plan, samples = recording.setup.plan, recording.samples_of(arm)
    planned, recorded = len(plan.arrivals()[:: arm.agent.stride]), len(recording.runs_of(arm))
    if recorded != planned:
        yield f"{arm.name}: {recorded} of {planned} runs were recorded."
    planned, recorded = planned * QUICK_CALLS_PER_RUN * arm.agent.is_mcp, len(recording.quick_calls_of(arm))
    if recorded != planned:
        yield f"{arm.name}: {recorded} of {planned} quick calls were recorded."
    if arm.agent.cpu_limit_cores:
        yield from _cpu_limit_problems(arm, [pod for pod in recording.pods if pod.arm == arm.name])
    if (gap := _longest_gap((each.second for each in samples), plan.seconds)) > MAX_GAP_SECONDS:
        yield f"{arm.name}: the pods were not sampled for {gap:.0f} s."
    # Agentscaler's missing metrics are its own result. KEDA's would give Agentscaler an unearned lead.
    elif arm.scaler is Scaler.KEDA:
        gap = _longest_gap((each.second for each in samples if each.has_metrics), plan.seconds)
        if gap > MAX_NO_METRICS_SECONDS:
            yield f"{arm.name}: KEDA's HPA had no metrics for {gap:.0f} s. See keda.log."
    first_seen: dict[str, float] = {}
    pending = [(each.second - first_seen.setdefault(pod, each.second), pod) for each in samples for pod in each.pending]
    seconds, pod = max(pending, default=(0.0, ""))
    if seconds > MAX_PENDING_SECONDS:
        yield f"{arm.name}: the pod {pod} stayed Pending for {seconds:.0f} s. See events.txt and node.txt."


def _cpu_limit_problems(arm: Arm, pods: Sequence[scraped.ScrapedPod]) -> Iterator[str]:
    if not any(pod.cpu_seconds for pod in pods):
        yield f"{arm.name}: Prometheus has no {scraped.CPU} for the agent. Check that it can scrape the kubelet."
    elif not any(pod.throttled_periods for pod in pods):
        yield f"{arm.name}: no pod was throttled. Use a node that enforces CPU limits."
    # The HPA reports no error if a throttled pod misses its scrapes, but KEDA then sees too few runs.
    gap, name = max(((pod.gap_seconds, pod.name) for pod in pods if pod.gap_seconds), default=(0.0, ""))
    if arm.scaler is Scaler.KEDA and gap > MAX_SCRAPE_GAP_SECONDS:
        yield f"{arm.name}: the pod {name} was not scraped for {gap:.0f} s, so KEDA missed its runs."


def _longest_gap(seconds: Iterable[float], end: float) -> float:
    return max(b - a for a, b in pairwise([0.0, *(each for each in seconds if 0 < each < end), end]))
