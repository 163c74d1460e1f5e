"""Do runs wait where the agent's own metrics cannot see it?

This module is for agents without a gate. Their metrics library starts to time a request only when a thread takes it, so
the wait for a free thread appears in no metric. But a *scrape*, the request with which Prometheus fetches a pod's
metrics, waits for a thread just as a run does. Prometheus records how long each scrape takes. A slow scrape is
therefore a sign of a full pod.

When the wait exceeds the scrape timeout, all metrics disappear. An overload then looks like a blocked network, so the
operator adds some pods, and watches whether that changes anything.

Terms:

- The *scrape wait* is the mean duration of the scrapes, less the duration of each pod's quickest recent scrape.
- An *episode* lasts from the time at which most scrapes time out until the metrics are complete again.
- A *step* is one addition of pods during an episode.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

Invariant: scrapes that time out add only a bounded number of pods, unless more runs complete or probes fail too.

For example, the scrapes of 4 pods time out for 30 s, so the service gets 6. While they keep timing out, it gets 12, and
then 16. If a NetworkPolicy blocks Prometheus, the service stays there. Spare pods are a smaller harm than an outage.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.own_metrics import ScrapeTimeouts
from agentscaler.core.model.values import replace

NOTICEABLE_WAIT_SHARE = 0.1
"""A mean scrape wait above this share of the run time is *noticeable*. It shows that pods are nearly full."""

SCRAPE_TIMEOUT_SECONDS = 10.0
"""Prometheus' default scrape timeout, and thus the longest scrape wait that can be recorded.

The thresholds for the wait are shares of the run time. Longer runs count as this long, because a scrape could otherwise
never reach those thresholds.
"""

MIN_WAIT_SECONDS = 0.2
"""The shortest wait that counts. Scrapes of an idle pod on a busy node vary by about this much."""

LONG_WAIT_FACTOR = 3.0
"""A scrape wait is *long* from this multiple of a noticeable wait. Clients suffer from such a wait.

That is 30 % of the run time, but at most 3 s.
"""

TIMEOUT_WINDOWS = 0.25
"""How long scrapes have to time out before each step, in metrics windows. By default, that takes three scrapes."""

CAUTIOUS_STEP_FACTOR = 1.5
"""The factor by which the first step adds pods if the cause of the timeouts is unknown. They may soon end anyway."""

MAX_UNEXPLAINED_PODS = 12
"""The most pods that an episode adds while the cause is unknown, unless its first step adds more."""

OVERLOAD_STEP_FACTOR = 2.0
"""The factor by which every other step adds pods.

Without metrics, the size of the overload is unknown, so the pods double.
"""

MIN_ADDED_PODS = 2
"""The fewest pods that a step adds. A single new pod is often overloaded before its first scrape."""

MORE_COMPLETIONS_FACTOR = 1.5
"""A step has helped if the completed runs per second have grown by this factor since the step.

Lost scrapes can only make that rate look lower, so they cannot fake such a growth.
"""


# What the latest scrapes show.


def is_wait_noticeable(ctx: DecisionContext) -> bool:
    """Return whether scrapes wait long enough to show that pods are nearly full."""
    return ctx.amount(SignalName.SCRAPE_WAIT) > _noticeable_wait_seconds(ctx)


def is_wait_harmful(ctx: DecisionContext) -> bool:
    """Return whether scrapes wait for a large part of a run time, or a serving pod does not answer in time."""
    return _is_wait_long(ctx) or timed_out_pods(ctx) > 0


def timed_out_pods(ctx: DecisionContext) -> float:
    """Return the number of serving pods whose last scrape timed out.

    Pods that start or terminate can be unreachable without any load, so they are subtracted. `TARGETS` counts all pods
    that Prometheus scrapes, and those beyond the replica count are taken to be terminating.
    """
    terminating_pods = max(ctx.amount(SignalName.TARGETS) - ctx.target.replicas, 0.0)
    return max(ctx.amount(SignalName.TARGETS_TIMED_OUT) - terminating_pods - len(starting_pods(ctx)), 0.0)


def most_time_out(ctx: DecisionContext) -> bool:
    """Return whether the scrapes of more than half of the replicas time out."""
    replicas = ctx.target.replicas
    return replicas > 0 and 2 * timed_out_pods(ctx) > replicas


def probes_fail(ctx: DecisionContext) -> bool:
    """Return whether at least half of the pods were ready and no longer are.

    A readiness probe waits for a thread just as a scrape does, so failing probes are a second sign of an overload.
    """
    pods_that_lost_readiness = sum(pod.was_ready for pod in ctx.target.pods)
    return 2 * pods_that_lost_readiness >= ctx.target.replicas


def _is_wait_long(ctx: DecisionContext) -> bool:
    """Return whether scrapes wait so long that the same wait harms the clients."""
    return ctx.amount(SignalName.SCRAPE_WAIT) > LONG_WAIT_FACTOR * _noticeable_wait_seconds(ctx)


def _noticeable_wait_seconds(ctx: DecisionContext) -> float:
    """Return the scrape wait above which pods count as nearly full: a tenth of the run time, between 0.2 s and 1 s."""
    run_seconds = ctx.observation.at_least(SignalName.SERVICE_TIME) or SCRAPE_TIMEOUT_SECONDS
    return max(NOTICEABLE_WAIT_SHARE * min(run_seconds, SCRAPE_TIMEOUT_SECONDS), MIN_WAIT_SECONDS)


# The test of whether more pods end the timeouts.


def may_be_unrelated(ctx: DecisionContext) -> bool:
    """Return whether most scrapes time out, and nothing else shows that the load is the cause."""
    episode = ctx.state.scrape_timeouts
    return most_time_out(ctx) and (episode is None or not _has_other_sign_of_overload(ctx, episode))


def trial_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the last step has asked for, or 0 if scrapes do not time out now."""
    episode = ctx.state.scrape_timeouts
    if episode is None:
        return 0
    have_timeouts_stopped = episode.since is None
    return 0 if have_timeouts_stopped else episode.replicas


def watch_timeouts(ctx: DecisionContext) -> ScrapeTimeouts | None:
    """Begin, continue or end an episode of timeouts, and add a step of pods when one is due.

    If the timeouts stop briefly, the episode continues with `since` set to None. It remembers the pods that it began
    with. Otherwise timeouts that come and go would add pods again and again.

    For example, the scrapes of 4 pods time out from 12:00:00. At 12:00:30, the first step asks for 6 pods. No further
    step is taken while those start. If all pods answer from 12:02, the episode ends at 12:04, after a whole metrics
    window of complete metrics.
    """
    episode = ctx.state.scrape_timeouts or _begin_episode(ctx)
    if episode is None:
        return None
    have_metrics_recovered = ctx.knowledge is Knowledge.KNOWN and ctx.known_for_seconds >= ctx.policy.window_seconds
    if have_metrics_recovered:
        return None  # from now on, scale-in can remove the added pods again
    episode = _note_answers(ctx, episode)

    # `current` differs from `target` only if the user has just changed `spec.replicas`. A lower count from the user
    # replaces that of the last step.
    has_user_scaled_in = ctx.current.replicas < ctx.target.replicas
    if has_user_scaled_in or not _suggests_hidden_overload(ctx):
        return replace(episode, since=None, replicas=min(episode.replicas, ctx.current.replicas))

    since = ctx.now if episode.since is None else min(episode.since, ctx.now)  # the clock may have moved back
    episode = replace(episode, since=since)
    # The pods of the last step have to start before anything shows whether they help.
    is_step_due = _has_lasted(ctx, since) and not starting_pods(ctx)
    return _add_step_if_justified(ctx, episode) if is_step_due else episode


def _begin_episode(ctx: DecisionContext) -> ScrapeTimeouts | None:
    """Return a new episode if the scrapes suggest an overload, and otherwise None."""
    # Two kinds of pods need no episode. Pods that measure their queue show an overload there. Pods that take jobs from
    # a message broker get no requests that could delay a scrape.
    scrapes_wait_with_runs = not ctx.pods_measure_waiting and ctx.policy.replicas.queue is None
    if not (scrapes_wait_with_runs and _suggests_hidden_overload(ctx)):
        return None
    # The lost scrapes make the five-minute rate untrusted, so `ctx.value` would return None. Its raw value is still the
    # best estimate of the rate before the timeouts.
    usual_rate = ctx.observation.signal(SignalName.REQUEST_RATE_300).value or 0.0
    return ScrapeTimeouts(since=None, rate_before=usual_rate, highest_rate=usual_rate)


def _suggests_hidden_overload(ctx: DecisionContext) -> bool:
    """Return whether the scrapes suggest an overload that the agent's own metrics cannot show.

    Either most scrapes time out, so that there are no metrics. Or scrapes wait long, and the counter of completed runs
    yields an impossible rate, so that the metrics are unusable.
    """
    has_impossible_counters = ctx.observation.signal(SignalName.REQUEST_RATE_60).health is Health.INVALID
    return most_time_out(ctx) or (has_impossible_counters and _is_wait_long(ctx))


def _note_answers(ctx: DecisionContext, episode: ScrapeTimeouts) -> ScrapeTimeouts:
    """If any pod has answered its scrape, record the rate of completed runs that such pods show."""
    if ctx.amount(SignalName.TARGETS_UP) > 0:
        rate = ctx.observation.at_least(SignalName.REQUEST_RATE_120) or 0.0
        return replace(episode, highest_rate=max(episode.highest_rate, rate))
    return episode


def _add_step_if_justified(ctx: DecisionContext, episode: ScrapeTimeouts) -> ScrapeTimeouts:
    """Return the episode with more pods, unless it has already added the most that an unknown cause justifies."""
    current = ctx.target.replicas
    replicas_before = episode.replicas_before or current
    if _has_other_sign_of_overload(ctx, episode):
        replicas = _grown(current, OVERLOAD_STEP_FACTOR)
    elif not episode.steps:
        replicas = _grown(current, CAUTIOUS_STEP_FACTOR)
    else:
        replicas = min(_grown(current, OVERLOAD_STEP_FACTOR), replicas_before + MAX_UNEXPLAINED_PODS)
    # The operator never scales in pods that keep state in memory, so pods added on a guess would stay forever.
    if replicas <= current or ctx.policy.state_in_memory:
        return episode
    return ScrapeTimeouts(
        since=ctx.now,
        rate_before=episode.highest_rate,
        highest_rate=episode.highest_rate,
        steps=episode.steps + 1,
        replicas=replicas,
        replicas_before=replicas_before,
    )


def _grown(replicas: int, factor: float) -> int:
    return max(ceil(factor * replicas), replicas + MIN_ADDED_PODS)


def _has_other_sign_of_overload(ctx: DecisionContext, episode: ScrapeTimeouts) -> bool:
    """Return whether something other than the scrapes shows that the pods are overloaded."""
    more_runs_complete = episode.highest_rate > MORE_COMPLETIONS_FACTOR * episode.rate_before
    return probes_fail(ctx) or more_runs_complete


def _has_lasted(ctx: DecisionContext, since: float) -> bool:
    """Return whether several scrapes have happened since a Unix time."""
    return ctx.now - since >= TIMEOUT_WINDOWS * ctx.policy.window_seconds
