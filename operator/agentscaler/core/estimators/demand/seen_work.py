"""Do the metrics show the work of this service?

A low load means little work only if the metrics record that work. They do not if an agent answers 202 and works in a
task, if it uses a WebSocket without a gate, or if its timer stops at the headers of a stream. No list of such cases is
complete, so the operator asks for proof instead: it has to see a *run*, a request that is not quick (see `model.runs`).

Even after that proof, two signs show work that the load omits:

- A gate counts *early responses*, such as a 202, and nothing measures the work that follows them.
- Runs abruptly stop completing. Without a gauge of the runs in flight, runs that hang look like a quiet night.

Invariant: once a run has been seen, that is never forgotten.

Example: a service has 1.5 requests per second of 80 ms, and a latency target of 30 s. No run has been seen, however
long that lasts. After the user adds a gate, the requests take 8 s, and the first of them is the proof.
"""

from __future__ import annotations

from itertools import takewhile
from math import sqrt

from agentscaler.core.estimators.demand import background, queue, sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.runs import OUTLIER_SHARE
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import RECENT_SECONDS

BUSY_SECONDS = 30.0
"""Open requests count as runs if the scrapes show them for this long. One scrape can meet a burst of quick ones."""
BUSY_SIGMAS = 4.0
"""They must also exceed the quick ones by this many standard deviations. One false proof would end the floor."""
MISSING_RUNS = 10.0
"""A silence is abrupt if this many runs should have completed in it. Random arrivals leave one such gap in 22,000."""


def has_seen_run(ctx: DecisionContext) -> bool:
    """Return whether the metrics show a run now, or ever have."""
    if ctx.state.has_seen_run:
        return True
    # With a broker's queue, the user has stated where the work is. An empty queue shows that there is none.
    is_queue_visible = ctx.policy.replicas.queue is not None and queue.is_known(ctx.policy, ctx.observation)
    return _has_completed_runs(ctx) or _has_open_runs(ctx) or background.runs(ctx) > 0 or is_queue_visible


def _request_rate(ctx: DecisionContext) -> float:
    """Return the requests per second, including quick ones: over ten minutes, or over one if that is more."""
    rates = (SignalName.REQUEST_RATE_60, SignalName.REQUEST_RATE_600)
    return max(ctx.observation.at_least(name) or 0.0 for name in rates)


def _slow_share(ctx: DecisionContext) -> float:
    """Return the share of the last ten minutes' requests that are not known to be quick."""
    quick_shares = (share for bound, share in ctx.observation.service_buckets if bound <= ctx.quick_seconds)
    return 1.0 - max(quick_shares, default=0.0)


def _has_completed_runs(ctx: DecisionContext) -> bool:
    """Return whether requests of the last ten minutes are known to be slow, apart from outliers.

    A quick failure counts in the error rate, but it does not show that the metrics time the agent's work.
    """
    # The mean is proof even without buckets, or with a bucket that holds both quick requests and runs.
    is_mean_slow = (ctx.observation.at_least(SignalName.SERVICE_TIME) or 0.0) >= ctx.quick_seconds
    shares_above = (1.0 - share for bound, share in ctx.observation.service_buckets if bound >= ctx.quick_seconds)
    return _request_rate(ctx) > 0 and (is_mean_slow or max(shares_above, default=0.0) >= OUTLIER_SHARE)


def _has_open_runs(ctx: DecisionContext) -> bool:
    """Return whether more requests stay open than quick ones can explain.

    This finds runs that take many minutes, and those of an agent that exports only a gauge.

    For example, 4 requests per second of less than 1 s leave at most 4 open on average (Little's law), with a standard
    deviation of 2. More than 12 open requests are proof.
    """
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:  # That is no measurement of open requests.
        return False
    quick_load = _request_rate(ctx) * ctx.quick_seconds
    most_by_chance = quick_load + BUSY_SIGMAS * sqrt(max(quick_load, 0.0))
    busy_scrapes = list(takewhile(lambda scrape: scrape.running > most_by_chance, reversed(ctx.state.work)))
    required_seconds = BUSY_SECONDS if ctx.quick_seconds else 0.0
    return bool(busy_scrapes) and busy_scrapes[0].at - busy_scrapes[-1].at >= required_seconds


def run_seconds(ctx: DecisionContext) -> float:
    """Return about how long a run takes, or a request if there are no runs. The result is 0 if that is unknown.

    Quick requests are taken to need no time. If 1 request in 20 is a run, a mean of 2 s gives 40 s.
    """
    slow_share = _slow_share(ctx)
    mean_seconds = ctx.amount(SignalName.SERVICE_TIME)
    return mean_seconds / slow_share if ctx.state.has_seen_run and slow_share >= OUTLIER_SHARE else mean_seconds


def has_only_quick_requests(ctx: DecisionContext) -> bool:
    """Return whether the service has had requests in the last ten minutes, although no run has ever been seen."""
    return not ctx.state.has_seen_run and _request_rate(ctx) > 0


def is_used_without_runs(ctx: DecisionContext) -> bool:
    """Return whether a service of which no run has been seen may be working.

    A gate sees every request, so only with a gate can the answer be no.
    """
    # The rates of a service that sleeps can still show the requests of its last pods.
    if ctx.state.has_seen_run or sleep.needs_no_pods(ctx):
        return False
    has_uncounted_open_request = ctx.value(SignalName.IDLE_TIME) == 0 and ctx.value(SignalName.IN_FLIGHT) == 0
    return not ctx.policy.has_inbound_gate or has_only_quick_requests(ctx) or has_uncounted_open_request


def has_uncounted_jobs(ctx: DecisionContext) -> bool:
    """Return whether the agent has responded early in the last ten minutes, and the work after that is unknown.

    Model calls show only the work that has started. A full pod with 4 threads has 4 calls, however many jobs wait. The
    calls therefore tell a full pod from a half-empty one only if the user has stated what a pod executes at once.
    """
    early_rate = ctx.observation.at_least(SignalName.EARLY_RESPONSE_RATE) or 0.0
    are_calls_counted = bool(ctx.observation.at_least(SignalName.PROVIDER_CALL_RATE)) or background.runs(ctx) > 0
    is_capacity_stated = ctx.policy.workers.initial is not None
    is_work_counted = (are_calls_counted and is_capacity_stated) or ctx.policy.replicas.queue is not None
    return not is_work_counted and early_rate > OUTLIER_SHARE * _request_rate(ctx) * _slow_share(ctx)


def last_runs(ctx: DecisionContext) -> Sample | None:
    """Return when runs last completed, with their rate until then. Return None once a gauge shows that none is left."""
    if ctx.amount(SignalName.REQUEST_RATE_60) * ctx.run_share > 0:
        return Sample(ctx.now, _request_rate(ctx) * _slow_share(ctx))
    is_known_idle = ctx.value(SignalName.IN_FLIGHT) == 0 and not ctx.observation.signal(SignalName.IN_FLIGHT).derived
    return None if is_known_idle else ctx.state.last_runs


def have_runs_stopped(ctx: DecisionContext) -> bool:
    """Return whether a steady flow of completed runs has ended at once, and runs may still be in progress.

    For example, 0.1 runs per second have completed, and took 20 s. After 120 s without any, 10 are missing. Without a
    gauge, the operator concludes after 15 minutes that the traffic has ended.
    """
    last = ctx.state.last_runs
    if last is None or last.at == ctx.now or ctx.value(SignalName.REQUEST_RATE_60) is None:
        return False
    silent_seconds = ctx.now - last.at + RATE_SECONDS  # The rate showed the last run for that long.
    has_expired = ctx.observation.signal(SignalName.IN_FLIGHT).derived and silent_seconds >= RECENT_SECONDS
    # Long runs that start together also end together, so a silence of one run time is normal.
    missing_runs = last.value * (silent_seconds - ctx.amount(SignalName.SERVICE_TIME))
    return missing_runs >= MISSING_RUNS and not has_expired


def may_hang_unseen(ctx: DecisionContext) -> bool:
    """Return whether runs have stopped completing, and no gauge would count them as load if they hang."""
    return have_runs_stopped(ctx) and ctx.observation.signal(SignalName.IN_FLIGHT).derived
