"""Has the current release of this service shown a run?

A low load means little work only if the metrics record that work. They do not if an agent answers 202 and works in a
task, if it uses a WebSocket without a gate, or if its timer stops at the headers of a stream. No list of such cases is
complete, so the operator asks for proof instead: it has to see a *run*, a request that is not quick (see `model.runs`).
Any *release*, which is another pod template, can change how the agent answers.

Invariant: a proof holds for exactly the release whose pods have shown it.

The signals are sums over all pods, and contain the runs of old pods for ten minutes. A run therefore has to show twice:
in the signals, which are checked for impossible values, and in `Target.release_runs`, which covers only the release's
pods. A release begins with its first pod. Until then, the old pods serve, and their proof holds.

Example: a service has runs of 8 s. Its next release answers the same requests with 202 in 80 ms. The signals still show
the old runs, but the new pods show none. After the user adds a gate that counts the work, the first run is the proof.

Quick failures are no proof, and neither are slow outliers. A request that stays open, a background run and a broker's
queue are. If the exporter records every success as `2xx`, any quick request may have been a 202, so half of the
requests must be slow.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.demand import queue
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.runs import MAX_QUICK_SECONDS, OUTLIER_SHARE, ReleaseRuns
from agentscaler.core.model.state import ControllerState, Release
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace

BUSY_SECONDS = 30.0
"""Open requests count as runs if the scrapes show them for this long. One scrape can meet a burst of quick ones."""
BUSY_SIGMAS = 4.0
"""They must also exceed the quick ones by this many standard deviations. One false proof would end the floor."""
MAJORITY = 0.5
"""The share of the requests that must be slow if the metrics cannot show which of the quick ones had status 202."""


def _version(target: Target) -> str:
    """Return the version of the release, or "" if the operator cannot see the template or no pod has it."""
    return "" if target.is_template_unused else target.template or target.image


def is_proven(target: Target, state: ControllerState) -> bool:
    """Return whether an earlier decision has found a proof that still holds."""
    return state.has_seen_run and _version(target) in {"", state.release.version}


def track_release(ctx: DecisionContext) -> ControllerState:
    """Drop the proof of an earlier release."""
    version = _version(ctx.target)
    if version == ctx.state.release.version or is_proven(ctx.target, ctx.state):
        return ctx.state
    return replace(ctx.state, has_seen_run=False, release=Release(version, has_had_proof(ctx.state)), busy_since=None)


def has_had_proof(state: ControllerState) -> bool:
    """Return whether any release has shown a run."""
    return state.has_seen_run or state.release.follows_proof


def may_have_runs(policy: Policy, observation: Observation) -> bool:
    """Return whether the signals show anything that could be a run. Only then does `Target.release_runs` matter."""
    runs = _of_all_pods(observation)
    return _are_slow(runs, policy, observation) or _are_open(runs, policy, observation) or runs.background_runs > 0


def busy_since(ctx: DecisionContext) -> float | None:
    """Return since which scrape the pods of an unproven release have had open runs, or None."""
    # If the query for the rate has failed, quick requests would seem to explain none of the open ones.
    if ctx.state.has_seen_run or ctx.knowledge is not Knowledge.KNOWN:
        return None
    is_busy = all(_are_open(runs, ctx.policy, ctx.observation) for runs in _views(ctx))
    return (ctx.state.busy_since or ctx.scraped_at) if is_busy else None


def has_seen_run(ctx: DecisionContext) -> bool:
    """Return whether the current release shows a run now, or has shown one."""
    if ctx.state.has_seen_run or _is_queue_visible(ctx):
        return True
    since = ctx.state.busy_since
    if since is not None and ctx.scraped_at - since >= BUSY_SECONDS:
        return True
    return all(runs.background_runs > 0 or _are_slow(runs, ctx.policy, ctx.observation) for runs in _views(ctx))


def _views(ctx: DecisionContext) -> tuple[ReleaseRuns, ReleaseRuns]:
    """Return what all pods show, and what those of the release show."""
    of_all_pods = _of_all_pods(ctx.observation)
    return of_all_pods, ctx.target.release_runs or of_all_pods


def _of_all_pods(observation: Observation) -> ReleaseRuns:
    def lower_bound(name: SignalName) -> float:
        return observation.at_least(name) or 0.0

    return ReleaseRuns(
        mean_seconds=lower_bound(SignalName.SERVICE_TIME),
        buckets=observation.service_buckets,
        open_requests=lower_bound(SignalName.IN_FLIGHT),
        background_runs=lower_bound(SignalName.BACKGROUND_RUNS),
    )


def _is_queue_visible(ctx: DecisionContext) -> bool:
    """Return whether a broker's queue shows the work.

    The user has stated where the work is, so an empty queue shows that there is none. A dry run exists to check such a
    statement. A queue with the wrong name looks empty too, so there the queue has to show a job.
    """
    replicas = ctx.policy.replicas
    is_confirmed = replicas.mode is not Mode.RECOMMEND or bool(queue.demand(ctx))
    return replicas.queue is not None and queue.is_known(ctx.policy, ctx.observation) and is_confirmed


def shortest_run_seconds(policy: Policy) -> float:
    """Return how long a request must take to be a proof.

    Without a latency target, every request counts as a run everywhere else. A 202 would then prove itself.
    """
    return policy.objectives.quick_seconds or MAX_QUICK_SECONDS


def request_rate(observation: Observation) -> float:
    """Return the requests per second, including quick ones: over ten minutes, or over one if that is more."""
    rates = (SignalName.REQUEST_RATE_60, SignalName.REQUEST_RATE_600)
    return max(observation.at_least(name) or 0.0 for name in rates)


def has_completed_runs(ctx: DecisionContext) -> bool:
    """Return whether requests of the last ten minutes, to any release, are known to be slow."""
    return _are_slow(_of_all_pods(ctx.observation), ctx.policy, ctx.observation)


def _are_slow(runs: ReleaseRuns, policy: Policy, observation: Observation) -> bool:
    """Return whether completed requests are known to be slow, apart from outliers.

    A quick failure counts in the error rate, but it does not show that the metrics time the agent's work.
    """
    shortest_seconds = shortest_run_seconds(policy)
    # The mean is proof even without buckets, or with a bucket that contains both quick requests and runs.
    is_mean_slow = runs.mean_seconds >= shortest_seconds
    slow_share = max((1.0 - share for bound, share in runs.buckets if bound >= shortest_seconds), default=0.0)
    if may_hide_early_responses(observation):
        return slow_share >= MAJORITY
    return request_rate(observation) > 0 and (is_mean_slow or slow_share >= OUTLIER_SHARE)


def may_hide_early_responses(observation: Observation) -> bool:
    """Return whether the exporter records successes as `2xx`. Slow uploads beside status 202 then look like runs."""
    return bool(observation.at_least(SignalName.GROUPED_SUCCESS_RATE))


def _are_open(runs: ReleaseRuns, policy: Policy, observation: Observation) -> bool:
    """Return whether more requests are open than the quick ones of the whole service can explain.

    This finds runs that take many minutes, and those of an agent that exports only a gauge.

    For example, 4 requests per second of less than 1 s leave at most 4 open on average (Little's law), with a standard
    deviation of 2. More than 12 open requests are proof.
    """
    is_measured = not observation.signal(SignalName.IN_FLIGHT).derived
    quick_load = request_rate(observation) * shortest_run_seconds(policy)
    return is_measured and runs.open_requests > quick_load + BUSY_SIGMAS * sqrt(max(quick_load, 0.0))
