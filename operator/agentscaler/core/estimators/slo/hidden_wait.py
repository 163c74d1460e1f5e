"""Which latency do clients see, if runs wait before the agent's own timer starts?

Without a gate, the latency comes from the agent's metrics library, the *exporter*. It starts its timer when a thread
takes the request, so its latency omits the wait for that thread. This *hidden wait* can make clients miss the latency
objective while the metric meets it.

A *scrape*, the request with which Prometheus fetches a pod's metrics, waits for a thread just as a run does. Prometheus
records how long each scrape takes. This module takes the mean wait of the scrapes as the hidden wait of the runs, and
adds it to the latency that is compared with the objective.

Invariant: the hidden wait only adds to the latency, and only if it is clearly longer than the jitter of scrapes.

For example, the exporter reports a mean of 10 s and a p95 of 20 s, and scrapes wait for 3 s on average. Clients then
see a mean of 13 s. The slowest runs take 10 s more than the mean, and the longest waits take 9 s in all. These add like
independent errors, so the p95 of clients is estimated as 13 + hypot(10, 9) = 26 s.
"""

from __future__ import annotations

from math import hypot, log

from agentscaler.core.estimators.scrapes import MIN_WAIT_SECONDS
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName

NEGLIGIBLE_SHARE_OF_TARGET = 0.02
"""A mean scrape wait below this share of the latency target counts as the noise of scrapes, and is ignored."""

TYPICAL_QUANTILE_FACTOR = 2.0
"""A high quantile of run times is about this multiple of their mean. It is used if no histogram shows the quantile."""

MIN_TAIL_SHARE = 1e-6
"""The smallest share of runs above a quantile. It keeps the logarithm finite for a quantile of 1."""


def hidden_wait_seconds(ctx: DecisionContext) -> float:
    """Return the mean wait before the agent's timer starts, or 0 if it does not matter for the latency objective."""
    objective = ctx.policy.objectives.latency
    if objective is None or ctx.pods_measure_waiting:
        return 0.0
    wait_seconds = ctx.amount(SignalName.SCRAPE_WAIT)
    noise_seconds = max(NEGLIGIBLE_SHARE_OF_TARGET * objective.target_seconds, MIN_WAIT_SECONDS)
    return wait_seconds if wait_seconds >= noise_seconds else 0.0


def latency_with_hidden_wait(ctx: DecisionContext) -> float | None:
    """Return the latency quantile that clients see, in seconds, or None if the agent's timer shows nothing.

    The result is the mean run time, plus the mean wait, plus a margin for the slowest requests. The margin combines two
    amounts: how far the quantile of the run times is above their mean, and the whole quantile of the waits.

    The mean wait is not subtracted from its quantile, so it counts twice. That raises the estimate by at most the mean
    wait. For example, if all runs take 10 s and the mean wait is 3 s, the p95 is estimated as 22 s instead of 19 s.
    The module's docstring has a typical example.
    """
    objective = ctx.policy.objectives.latency
    # If the scrape of one pod has timed out, the signals cover only the other pods. `at_least` accepts such values,
    # whereas `ctx.value` would return None just when the wait is longest.
    mean_run_seconds = ctx.observation.at_least(SignalName.SERVICE_TIME)
    if objective is None or not mean_run_seconds:
        return None
    # The guess is capped at the target, so that the guess alone never misses the objective.
    guessed_quantile_seconds = min(TYPICAL_QUANTILE_FACTOR * mean_run_seconds, objective.target_seconds)
    run_quantile_seconds = ctx.observation.at_least(SignalName.LATENCY) or guessed_quantile_seconds
    # The mean covers a longer time than the quantile, and can be above it. The formula below needs it to be no higher.
    mean_run_seconds = min(mean_run_seconds, run_quantile_seconds)

    # Waits vary widely. This is the quantile of an exponential distribution, whose p95 is 3 times its mean.
    mean_wait_seconds = hidden_wait_seconds(ctx)
    wait_quantile_seconds = -log(max(1.0 - objective.quantile, MIN_TAIL_SHARE)) * mean_wait_seconds

    # The slowest runs are rarely also those that waited longest, so the plain sum of both amounts would be too high.
    # They are combined like independent errors, as the square root of the sum of their squares.
    above_mean_seconds = hypot(run_quantile_seconds - mean_run_seconds, wait_quantile_seconds)
    return mean_run_seconds + mean_wait_seconds + above_mean_seconds
