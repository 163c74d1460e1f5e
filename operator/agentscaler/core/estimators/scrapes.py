"""Do runs wait where the agent's own metrics cannot see it?

An exporter's timer starts when a thread takes the request. A scrape on the agent's port waits in the same queue, and
Prometheus records how long it takes. When the queue is longer than the scrape timeout, all metrics disappear.

Invariant: scrapes that time out add at most two steps of pods, unless more runs complete or readiness probes fail too.

For example, the scrapes of 4 pods time out, so the service gets 6. If a NetworkPolicy blocks Prometheus, the new pods
never answer, and the service stays at 6. If they answer and then stop too, it gets 12.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.own_metrics import ScrapeTimeouts
from agentscaler.core.model.values import replace

VISIBLE_WAIT_SHARE = 0.1
"""Runs wait noticeably if the mean wait of a scrape exceeds this share of the run time."""
LONGEST_WAIT_SECONDS = 10.0
"""Prometheus' default scrape timeout. Longer waits are recorded as this long, so run times count up to it."""
MIN_WAIT_SECONDS = 0.2
"""Scrapes of an idle pod on a busy node vary by about this much."""
HARMFUL_WAIT_FACTOR = 3.0
"""A wait of this multiple of a noticeable one shows that a scale-in has left too few pods."""
TIMEOUT_WINDOWS = 0.25
"""Most scrapes have to time out for this many metrics windows, which is three scrapes by default, before each step."""
FIRST_STEP = 1.5
"""The factor by which the pods grow while the cause of the timeouts is unknown."""
STEP = 2.0
"""The factor by which the pods grow once something shows that the load causes the timeouts."""
MIN_ADDED_PODS = 2
"""A step adds at least this many pods. A single new pod is often overloaded before its first scrape."""
MORE_COMPLETIONS = 1.5
"""Pods have helped if the completed runs per second have grown by this factor. Lost scrapes only lower that rate."""


def wait_shows(ctx: DecisionContext) -> bool:
    """Return whether scrapes wait long enough to show that pods are nearly full."""
    return ctx.amount(SignalName.SCRAPE_WAIT) > _visible_wait_seconds(ctx)


def wait_hurts(ctx: DecisionContext) -> bool:
    """Return whether scrapes wait for a large part of a run time, or a serving pod does not answer in time."""
    return _wait_is_long(ctx) or timed_out_pods(ctx) > 0


def timed_out_pods(ctx: DecisionContext) -> float:
    """Return the serving pods whose last scrape timed out. Pods that start or terminate may well be unreachable."""
    terminating = max(ctx.amount(SignalName.TARGETS) - ctx.target.replicas, 0.0)
    return max(ctx.amount(SignalName.TARGETS_TIMED_OUT) - terminating - len(starting_pods(ctx)), 0.0)


def most_time_out(ctx: DecisionContext) -> bool:
    """Return whether the scrapes of more than half of the replicas time out."""
    return 2 * timed_out_pods(ctx) > ctx.target.replicas > 0


def probes_fail(ctx: DecisionContext) -> bool:
    """Return whether at least half of the pods have lost their readiness. A probe waits in the same queue too."""
    return 2 * sum(pod.was_ready for pod in ctx.target.pods) >= ctx.target.replicas


def may_be_unrelated(ctx: DecisionContext) -> bool:
    """Return whether most scrapes time out, and nothing else shows that the load is the cause."""
    episode = ctx.state.scrape_timeouts
    return most_time_out(ctx) and (episode is None or not _shows_load(ctx, episode))


def trial_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that are being tested against the timeouts, or 0."""
    episode = ctx.state.scrape_timeouts
    return episode.replicas if episode is not None and episode.since is not None else 0


def watch_timeouts(ctx: DecisionContext) -> ScrapeTimeouts | None:
    """Follow an episode of timeouts, and add a step of pods when one is due."""
    episode = ctx.state.scrape_timeouts
    serves_requests = not ctx.state.capacity.counted and ctx.policy.replicas.queue is None
    if episode is None and not (serves_requests and _need_test(ctx)):
        return None
    if episode is None:
        usual_rate = ctx.observation.signal(SignalName.REQUEST_RATE_300).value or 0.0
        episode = ScrapeTimeouts(since=None, rate_before=usual_rate, highest_rate=usual_rate)
    if ctx.knowledge is Knowledge.KNOWN and ctx.known_for_seconds >= ctx.policy.window_seconds:
        return None  # from now on, pods can be removed again
    if ctx.amount(SignalName.TARGETS_UP) > 0:
        rate = ctx.observation.at_least(SignalName.REQUEST_RATE_120) or 0.0
        episode = replace(episode, answered_at=ctx.now, highest_rate=max(episode.highest_rate, rate))
    has_user_scaled_in = ctx.current.replicas < ctx.target.replicas
    if has_user_scaled_in or not _need_test(ctx):
        return replace(episode, since=None, replicas=min(episode.replicas, ctx.current.replicas))
    since = ctx.now if episode.since is None else min(episode.since, ctx.now)
    episode = replace(episode, since=since)
    return _with_step(ctx, episode) if _has_lasted(ctx, since) and not starting_pods(ctx) else episode


def _need_test(ctx: DecisionContext) -> bool:
    """Return whether scrapes suggest an overload that the agent's metrics cannot show: they are lost or impossible."""
    has_invalid_counters = ctx.observation.signal(SignalName.REQUEST_RATE_60).health is Health.INVALID
    return most_time_out(ctx) or (has_invalid_counters and _wait_is_long(ctx))


def _wait_is_long(ctx: DecisionContext) -> bool:
    return ctx.amount(SignalName.SCRAPE_WAIT) > HARMFUL_WAIT_FACTOR * _visible_wait_seconds(ctx)


def _with_step(ctx: DecisionContext, episode: ScrapeTimeouts) -> ScrapeTimeouts:
    """Return the episode with more pods, unless the last ones made no difference."""
    # A blocked network lets no new pod answer. A slow metrics page lets one answer by luck, so that counts only once.
    new_pods_filled = episode.steps == 1 and episode.answered_at is not None and _has_lasted(ctx, episode.answered_at)
    is_load = new_pods_filled or _shows_load(ctx, episode)
    if (episode.steps and not is_load) or ctx.policy.state_in_memory:
        return episode
    replicas = ctx.target.replicas
    stepped = max(ceil((STEP if is_load else FIRST_STEP) * replicas), replicas + MIN_ADDED_PODS)
    return ScrapeTimeouts(ctx.now, episode.highest_rate, episode.highest_rate, episode.steps + 1, stepped)


def _shows_load(ctx: DecisionContext, episode: ScrapeTimeouts) -> bool:
    """Return whether something other than the scrapes shows that the pods are overloaded."""
    return probes_fail(ctx) or episode.highest_rate > MORE_COMPLETIONS * episode.rate_before


def _has_lasted(ctx: DecisionContext, since: float) -> bool:
    return ctx.now - since >= TIMEOUT_WINDOWS * ctx.policy.window_seconds


def _visible_wait_seconds(ctx: DecisionContext) -> float:
    run_seconds = ctx.observation.at_least(SignalName.SERVICE_TIME) or LONGEST_WAIT_SECONDS
    return max(VISIBLE_WAIT_SHARE * min(run_seconds, LONGEST_WAIT_SECONDS), MIN_WAIT_SECONDS)
