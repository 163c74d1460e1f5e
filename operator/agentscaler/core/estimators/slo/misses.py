"""Which objectives are missed, and whether chance explains a difference between two measurements."""

from __future__ import annotations

from math import asin, exp, hypot, inf, log, sqrt

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.scrapes import MIN_WAIT_SECONDS
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Measurement, Miss, Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, Health, SignalName
from agentscaler.core.model.state import LASTING_SECONDS
from agentscaler.core.model.values import last_result, replace

SIGNALS = {
    Objective.LATENCY: SignalName.LATENCY,
    Objective.ERROR_RATE: SignalName.ERROR_RATIO,
    Objective.MEMORY: SignalName.MEMORY_MAX_BYTES,
    Objective.QUEUE_WAIT: SignalName.QUEUE_WAIT,
}
_UNRESOLVED = (Reason.HISTOGRAM_COARSE, Reason.HISTOGRAM_SATURATED)
_SHORTER_RATES = ((SignalName.REQUEST_RATE_120, 120.0, 1.0), (SignalName.REQUEST_RATE_60, 60.0, 3.0))
"""Each with its window, and the standard deviations by which it may differ from the result."""
QUANTILE_NOISE = 1.2
"""A high quantile of n run times is off by about this share, divided by the square root of n."""
MIN_RUNS = 10.0
"""Fewer runs show no miss."""
CALM_RUNS = 20.0
"""At a low rate of runs, a miss of the error objective ends only after this many runs without a failure."""
HIDDEN_WAIT_SHARE = 0.02
"""A mean scrape wait below this share of the latency target is the noise of scrapes, and no part of the latency."""
USUAL_QUANTILE_FACTOR = 2.0
"""A high quantile of run times is about this multiple of their mean. It stands in for one that buckets do not show."""
RISE_WINDOWS = 3.0
"""A miss that keeps growing is measured again at most once in this many metrics windows."""
CALM_WINDOWS = 2.0
"""A miss has ended at the latest when the signal has met the objective for this many metrics windows."""


def targets(ctx: DecisionContext) -> dict[Objective, float]:
    """Return the highest allowed signal of each objective that applies."""
    given = ctx.policy.objectives
    found = {
        Objective.LATENCY: given.latency.target_seconds if given.latency else None,
        Objective.ERROR_RATE: given.error_ratio,
        Objective.MEMORY: ctx.memory_budget_bytes,
        Objective.QUEUE_WAIT: given.queue_wait.target_seconds if given.queue_wait else None,
    }
    return {objective: target for objective, target in found.items() if target is not None}


def find(ctx: DecisionContext, objective: Objective) -> Miss | None:
    """Return the miss of one objective, even if chance may still explain it."""
    return next((each for each in ctx.state.misses if each.measured.objective is objective), None)


def missed(ctx: DecisionContext) -> tuple[Objective, ...]:
    """Return the objectives that are clearly missed."""
    return tuple(each.measured.objective for each in ctx.state.misses if each.is_clear)


@last_result
def run_rate(ctx: DecisionContext) -> float:
    """Return the runs per second over five minutes, as far as the shorter and noisier rates agree."""
    rate = ctx.observation.at_least(SignalName.REQUEST_RATE_300)
    for name, seconds, sigmas in _SHORTER_RATES:
        if (recent := ctx.observation.at_least(name)) is not None:
            noise = sigmas * sqrt(max(recent, rate or 0.0, 0.0) / seconds)
            rate = min(max(rate or recent, recent - noise), recent + noise)
    return max(rate or 0.0, 0.0)


def measure(ctx: DecisionContext, objective: Objective) -> Measurement | None:
    """Return the signal of the last metrics window, or None if it is unknown."""
    value, rate = ctx.value(SIGNALS[objective]), run_rate(ctx)
    if objective is Objective.LATENCY and _is_in_bucket_of_target(ctx):
        value = targets(ctx).get(objective)
    if objective is Objective.LATENCY and hidden_wait_seconds(ctx):
        value = _with_hidden_wait(ctx) or value
    if objective is Objective.MEMORY and was_killed(ctx):  # scrapes rarely catch the peak that kills a pod
        value = float(ctx.target.memory_limit_bytes or 0)
    if value is None:
        return None
    return Measurement(objective, value, rate * ctx.policy.window_seconds, ctx.serving_pods / rate if rate else 0.0)


def hidden_wait_seconds(ctx: DecisionContext) -> float:
    """Return the mean wait before the agent's own timer starts, or 0 if it does not matter for the latency objective.

    A scrape on the agent's port waits in the same queue as a run.
    """
    objective = ctx.policy.objectives.latency
    wait = ctx.amount(SignalName.SCRAPE_WAIT)
    if objective is None or ctx.state.capacity.counted:
        return 0.0
    return wait if wait >= max(HIDDEN_WAIT_SHARE * objective.target_seconds, MIN_WAIT_SECONDS) else 0.0


def _with_hidden_wait(ctx: DecisionContext) -> float | None:
    """Return the latency quantile that clients see, or None if the agent's timer shows nothing.

    Waits vary widely, so their quantile is several times their mean. The slowest runs are rarely also those that waited
    longest, so the two excesses over the mean add like independent errors. For example, runs with a mean of 10 s and a
    p95 of 20 s that wait 3 s on average have a p95 of 10 + 3 + hypot(10, 9) = 26 s.
    """
    objective = ctx.policy.objectives.latency
    wait = hidden_wait_seconds(ctx)
    # A pod whose scrape has timed out makes these signals Partial.
    mean_seconds = ctx.observation.at_least(SignalName.SERVICE_TIME)
    if objective is None or not mean_seconds:
        return None
    unresolved_seconds = min(USUAL_QUANTILE_FACTOR * mean_seconds, objective.target_seconds)
    timed_seconds = ctx.observation.at_least(SignalName.LATENCY) or unresolved_seconds
    mean_seconds = min(mean_seconds, timed_seconds)
    wait_quantile = -log(max(1.0 - objective.quantile, 1e-6)) * wait
    return mean_seconds + wait + hypot(timed_seconds - mean_seconds, wait_quantile)


def was_killed(ctx: DecisionContext) -> bool:
    """Return whether a pod was OOMKilled in the last metrics window."""
    at = ctx.state.pod_limit.killed_at
    return at > 0 and ctx.now - at < ctx.policy.window_seconds


def watch_crashes(ctx: DecisionContext) -> float:
    """Return when a pod that had served runs was last seen down after its agent had terminated."""
    since = ctx.now - CALM_WINDOWS * ctx.policy.window_seconds
    is_down = any(pod.was_ready and pod.ended_at is not None and pod.ended_at > since for pod in ctx.target.pods)
    return ctx.now if is_down else ctx.state.crashed_at


def has_crashed(ctx: DecisionContext) -> bool:
    """Return whether an agent has recently crashed. Its counters never show the runs that it lost."""
    at = ctx.state.crashed_at
    return at > 0 and ctx.now - at < CALM_WINDOWS * ctx.policy.window_seconds


def is_settled(ctx: DecisionContext, windows: float = 1.0) -> bool:
    """Return whether this many metrics windows have passed since the load per pod was last disturbed."""
    return ctx.now - ctx.state.experiment.settled_at >= windows * ctx.policy.window_seconds


def merged(ctx: DecisionContext, old: Measurement | None, window: Measurement) -> Measurement:
    """Add the runs since the last decision to a mean."""
    if old is None or old.runs <= 0 or not is_settled(ctx):
        return window
    added = window.runs * ctx.elapsed / ctx.policy.window_seconds
    runs = old.runs * exp(-ctx.elapsed / LASTING_SECONDS) + added
    return Measurement(
        old.objective,
        old.value + (window.value - old.value) * added / runs,
        runs,
        old.pods_per_rate + (window.pods_per_rate - old.pods_per_rate) * added / runs,
    )


def exceeds(high: Measurement, low: Measurement) -> bool:
    """Return whether one measurement is above another by more than chance explains."""
    if min(high.runs, low.runs) < MIN_RUNS:
        return False
    return _scaled(high) - _scaled(low) > NOISE_SIGMAS * sqrt(1.0 / high.runs + 1.0 / low.runs)


def is_above(measured: Measurement, target: float) -> bool:
    """Return whether a measurement is above a target by more than chance explains."""
    return exceeds(measured, replace(measured, value=target, runs=inf))


def watch_misses(ctx: DecisionContext) -> tuple[Miss, ...]:
    """Begin, continue or end the miss of each objective."""
    return tuple(filter(None, (_watch(ctx, objective, target) for objective, target in targets(ctx).items())))


def _watch(ctx: DecisionContext, objective: Objective, target: float) -> Miss | None:
    old, window = find(ctx, objective), measure(ctx, objective)
    is_high = window is not None and window.value > target
    if not is_high and (old is None or not 0 <= ctx.now - old.seen_at < _calm_seconds(ctx, objective)):
        return None
    if window is None:
        return old
    miss = old or Miss(window, ctx.now, ctx.now, ctx.now, ctx.target.replicas)
    miss = replace(miss, seen_at=ctx.now) if is_high else miss
    if objective is Objective.MEMORY:  # there is no mean of peaks to judge, so the miss has to recur
        return replace(miss, is_clear=was_killed(ctx) or miss.seen_at - miss.since >= ctx.policy.window_seconds / 2)
    may_rise = ctx.now - miss.changed_at >= RISE_WINDOWS * ctx.policy.window_seconds
    if exceeds(miss.measured, window) or (may_rise and exceeds(window, miss.measured)):
        miss = replace(miss, changed_at=ctx.now)
    # In the first window after a change, the signal is still mixed with the runs before it.
    is_new = ctx.now - miss.changed_at <= ctx.policy.window_seconds
    mean = window if is_new else merged(ctx, miss.measured, window)
    may_be_luck = miss.is_clear and is_new and is_settled(ctx)  # one good window, and no step that explains it
    is_too_early = objective is Objective.ERROR_RATE and mean.runs < MIN_RUNS
    if mean.value <= target and not may_be_luck and not is_too_early:
        return None
    return replace(miss, measured=mean, is_clear=miss.is_clear or is_above(mean, target))


def _calm_seconds(ctx: DecisionContext, objective: Objective) -> float:
    """Return how long a signal has to meet its objective to end a miss."""
    seconds, rate = CALM_WINDOWS * ctx.policy.window_seconds, ctx.amount(SignalName.REQUEST_RATE_600)
    if objective is not Objective.ERROR_RATE or rate <= 0:
        return seconds
    return max(seconds, min(CALM_RUNS / rate, LASTING_SECONDS))


def _scaled(measured: Measurement) -> float:
    """Return the value on a scale on which the standard deviation of n runs is 1 / sqrt(n)."""
    if measured.objective is Objective.ERROR_RATE:
        return 2.0 * asin(sqrt(min(max(measured.value, 0.0), 1.0)))
    return log(max(measured.value, 1e-6)) / QUANTILE_NOISE


def _is_in_bucket_of_target(ctx: DecisionContext) -> bool:
    """Return whether latency shares a wide histogram bucket with its target, so that no miss is plain."""
    is_invalid = ctx.observation.signal(SignalName.LATENCY).health is Health.INVALID
    return is_invalid and any(reason in _UNRESOLVED for reason, _ in ctx.observation.problems)
