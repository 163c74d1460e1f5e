"""Does this service have work that the load omits?

Until its release has shown a run (see `first_run`), any request may start such work. After that, two signs remain:

- The agent has *early responses*, such as a 202, and nothing measures the work that follows them.
- Runs abruptly stop completing. Without a gauge of the runs in flight, runs that hang look like a quiet night.

Example: a service answers its chats with 202, and takes 3 s for an upload. The uploads pass as runs, but the early
responses still show that the load omits the chats.
"""

from __future__ import annotations

from agentscaler.core.estimators.demand import background, sleep
from agentscaler.core.estimators.demand.first_run import request_rate
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.runs import OUTLIER_SHARE
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import RECENT_SECONDS

MISSING_RUNS = 10.0
"""A silence is abrupt if this many runs should have completed in it. Random arrivals leave one such gap in 22,000."""


def _slow_share(ctx: DecisionContext) -> float:
    """Return the share of the last ten minutes' requests that are not known to be quick."""
    quick_shares = (share for bound, share in ctx.observation.service_buckets if bound <= ctx.quick_seconds)
    return 1.0 - max(quick_shares, default=0.0)


def run_seconds(ctx: DecisionContext) -> float:
    """Return about how long a run takes, or a request if there are no runs. The result is 0 if that is unknown.

    Quick requests are taken to need no time. If 1 request in 20 is a run, a mean of 2 s gives 40 s.
    """
    slow_share = _slow_share(ctx)
    mean_seconds = ctx.amount(SignalName.SERVICE_TIME)
    return mean_seconds / slow_share if ctx.state.has_seen_run and slow_share >= OUTLIER_SHARE else mean_seconds


def has_only_quick_requests(ctx: DecisionContext) -> bool:
    """Return whether the service has had requests in the last ten minutes, although its release has shown no run."""
    return not ctx.state.has_seen_run and request_rate(ctx.observation) > 0


def is_used_without_runs(ctx: DecisionContext) -> bool:
    """Return whether a service whose release has shown no run may be working.

    A gate sees every request, so only with a gate can the answer be no.
    """
    # The rates of a service that sleeps can still show the requests of its last pods.
    if ctx.state.has_seen_run or sleep.needs_no_pods(ctx):
        return False
    has_uncounted_open_request = ctx.value(SignalName.IDLE_TIME) == 0 and ctx.value(SignalName.IN_FLIGHT) == 0
    return not ctx.policy.has_inbound_gate or has_only_quick_requests(ctx) or has_uncounted_open_request


def responds_early(ctx: DecisionContext) -> bool:
    """Return whether the work of a notable share of the last ten minutes' runs has continued after their responses."""
    early_rate = ctx.observation.at_least(SignalName.EARLY_RESPONSE_RATE) or 0.0
    return early_rate > OUTLIER_SHARE * request_rate(ctx.observation) * _slow_share(ctx)


def has_uncounted_jobs(ctx: DecisionContext) -> bool:
    """Return whether the agent has responded early in the last ten minutes, and the work after that is unknown.

    Model calls show only the work that has started. A full pod with 4 threads has 4 calls, however many jobs wait. The
    calls therefore tell a full pod from a half-empty one only if the user has stated what a pod executes at once.
    """
    are_calls_counted = bool(ctx.observation.at_least(SignalName.PROVIDER_CALL_RATE)) or background.runs(ctx) > 0
    are_calls_counted &= not ctx.target.has_unseen_calls
    is_capacity_stated = ctx.policy.workers.initial is not None
    is_source_stated = ctx.policy.has_stated_gauge or ctx.policy.replicas.queue is not None
    is_work_counted = (are_calls_counted and is_capacity_stated) or is_source_stated
    return not is_work_counted and responds_early(ctx)


def last_runs(ctx: DecisionContext) -> Sample | None:
    """Return when runs last completed, with their rate until then. Return None once a gauge shows that none is left."""
    if ctx.amount(SignalName.REQUEST_RATE_60) * ctx.run_share > 0:
        return Sample(ctx.now, request_rate(ctx.observation) * _slow_share(ctx))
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
