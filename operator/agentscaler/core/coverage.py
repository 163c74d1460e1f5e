"""Do the metrics show all of the load, a part of it, or none? And since when?

Missing metrics must never look like an idle service. Before anything else, `learn` therefore asks `classify` how much
of the load this *observation* shows. An observation is all *signals* of one service at one time, and a signal is one
number that the operator reads from Prometheus, such as the runs in flight of all pods.

`track_gaps` then records since when the load has been visible. Other rules forbid a scale-in until that has lasted for
a while, and apply the user's fallback replicas if it stays invisible.

Example: 5 pods are ready, but Prometheus scrapes only 4 of them. The load is `PARTIAL`: the runs of those 4 pods may
cause a scale-out, but no scale-in.
"""

from __future__ import annotations

from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import RATE_SECONDS, Health, Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace


def classify(policy: Policy, target: Target, observation: Observation, state: ControllerState) -> Knowledge:
    """Return how much of the load the signals show."""
    if queue.is_only_source(policy, target, observation, state):
        # The pods take jobs from a message broker and export no runs, so only the broker's queue shows the load.
        return Knowledge.EXTERNAL if queue.has_lower_bound(policy, observation) else Knowledge.UNKNOWN
    if observation.value(SignalName.TARGETS) and observation.value(SignalName.TARGETS_UP) == 0:
        # Prometheus knows pods to scrape, and none of them answers.
        return Knowledge.DEAD
    if observation.at_least(SignalName.IN_FLIGHT) is None:
        # Not even a lower bound of the runs in flight is known.
        return Knowledge.UNKNOWN
    if _misses_load_of_some_pods(target, observation) or _lacks_required_signal(policy, observation):
        return Knowledge.PARTIAL
    return Knowledge.KNOWN


def _misses_load_of_some_pods(target: Target, observation: Observation) -> bool:
    """Return whether the service may have more load than its pods report."""
    pods_no_longer_ready = sum(pod.was_ready for pod in target.pods)
    if 2 * pods_no_longer_ready >= max(target.replicas, 2):
        # At least half of the pods, and at least one, have lost their readiness. They get no new runs, so their metrics
        # miss demand.
        return True

    # Just after a scale-in, more pods can be ready than there are replicas. The surplus pods need not report.
    expected_pods = min(target.ready_replicas, target.replicas)
    reporting_pods = observation.value(SignalName.PODS_REPORTING)
    if reporting_pods is not None and reporting_pods < expected_pods:
        return True  # A pod that is not scraped is not necessarily idle.

    # A pod whose scrape times out is probably the busiest.
    responding_pods = observation.value(SignalName.TARGETS_UP) or 0.0
    return bool(observation.value(SignalName.TARGETS_TIMED_OUT)) and responding_pods < expected_pods


def _lacks_required_signal(policy: Policy, observation: Observation) -> bool:
    """Return whether a signal that this service should have is without a trusted value."""
    required = [SignalName.IN_FLIGHT]
    if SignalName.QUEUE_DEPTH in observation.signals:  # Not every framework exports a queue.
        required.append(SignalName.QUEUE_DEPTH)
    # Some frameworks need not count their completed runs. If the pods do so anyway, the rate has to be trusted too.
    if policy.counts_runs or observation.signal(SignalName.REQUEST_RATE_60).health is not Health.EMPTY:
        required.append(SignalName.REQUEST_RATE_60)
    return any(observation.value(name) is None for name in required)


def track_gaps(ctx: DecisionContext) -> ControllerState:
    """Track since when the load has been known, and for how many observations in a row it has been unknown."""
    state = ctx.state
    if ctx.knowledge is Knowledge.PARTIAL or queue.is_partial(ctx):
        partial_since = state.partial_since or ctx.now
        # A starting or terminating pod is not scraped for a while, so partial metrics count as a gap only if they last.
        counts_as_known = ctx.now - partial_since <= state.startup.seconds + RATE_SECONDS
    else:
        partial_since = None
        counts_as_known = not ctx.is_load_unknown

    should_have_metrics = ctx.target.replicas or ctx.policy.replicas.queue  # A queue has metrics even without pods.
    # An observation is *blind* if it lacks metrics that should exist. The user's `fallback` applies after several.
    # A sleeping service has no pods, and its first pods are not scraped at once, so it is not blind.
    is_blind = ctx.is_load_unknown and should_have_metrics and not sleep.is_unscraped(ctx)
    return replace(
        state,
        known_since=(state.known_since or ctx.now) if counts_as_known else None,
        partial_since=partial_since,
        # This is the equivalent of `known_since` for the metrics from before an operator restart. A gap ends both.
        recalled_since=state.recalled_since if counts_as_known else None,
        blind_observations=state.blind_observations + 1 if is_blind else 0,
    )
