"""How many pods of a queue worker are full, if the broker does not report the running jobs?

A job waits in a broker either because all pods are full, or because something else holds it back, such as a rate limit
or a paused queue. More pods help only in the first case. The operator tells the two apart with a test: it takes the
ready pods to be full, and adds pods for the waiting jobs. The new pods have *taken jobs* if the queue then shrinks by
more than it has done without them. All ready pods are then *proven*, so that further jobs get further pods.

If the new pods have taken none, they stop being needed. The test is repeated when the queue grows, and every 15
minutes. It starts from the same proven pods, so a repetition adds no pod to those that could not be removed. If jobs
have kept waiting beside those pods, the evidence is kept until the queue stands still, also through an idle night.

Invariant: the need is at most the proven pods, `UNPROVEN_PODS`, and the pods for the waiting jobs.

Example: 3 pods run 4 jobs each, and 10 more jobs wait. The demand is 3 * 4 + 10 = 22 jobs, or 6 pods. If the 10 jobs
still wait after those pods have started, 8 pods are tried. After that, the need is 3 pods again.

The inference can be wrong. A job can wait several minutes if new jobs arrive as fast as new pods take them, if earlier
pods were added in vain, or if the target per replica is above the jobs that a pod runs at a time. A rate-limited queue
can shrink by chance just as pods start, and then keeps a few more pods. Templates that also count jobs which an idle
pod could not take, such as Kafka's lag, get no inferred jobs.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.full_pods import FullPods
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import LONG_TERM_SECONDS, RECENT_SECONDS
from agentscaler.core.model.values import replace

SETTLE_SECONDS = 25.0
"""The time in which a pod with a free slot takes a waiting job, and a scrape shows that. It is just under two of the
default intervals between decisions."""
UNPROVEN_PODS = 2
"""The pods that count as full without proof. A job that arrives just as a new pod takes another one hides the fall.
More pods would shorten such rare waits, and cost more for a stuck queue."""
STANDSTILL_SECONDS = 180.0
"""A rate-limited queue keeps moving. If a queue has moved and then stands still for this long, all pods are full."""


def track(ctx: DecisionContext) -> FullPods | None:
    """Update the evidence with the queue and the ready pods of this decision. None if there is nothing to remember."""
    before = ctx.state.full_pods
    waiting = ctx.value(SignalName.EXTERNAL_DEMAND)
    if waiting is None or (before is None and not waiting):
        return before
    now = ctx.now
    ready = ctx.target.replicas - ctx.target.unavailable_replicas
    if before is None:
        before = FullPods(ready, since=now, tested_at=now, seen_at=now, waiting=0.0, most_waiting=0.0, ready=ready)

    starts = tuple(start for start in before.starts if now - start.at <= RATE_SECONDS)
    if ready > before.ready:
        starts += (Sample(now, float(ready - before.ready)),)
    state = replace(before, proven=min(before.proven, ready), waiting=waiting, ready=ready, starts=starts)
    if waiting < before.waiting:
        state = _after_fall(state, before.waiting - waiting, now)
    if not waiting:
        # A rate-limited queue empties now and then. If each new backlog started afresh, each would add further pods.
        has_new_unproven_pods = ctx.target.replicas > state.proven and now - state.seen_at < LONG_TERM_SECONDS
        return state if has_new_unproven_pods or state.has_ignored_pods else None

    if not before.waiting:
        state = replace(state, since=now, most_waiting=0.0)
    if state.fell_at is not None and now - max(state.fell_at, state.since) >= STANDSTILL_SECONDS:
        state = replace(state, proven=ready, most_waiting=0.0, fell_at=None, has_ignored_pods=False)
    # Jobs have waited for a while beside pods that have never been seen to take one.
    ignores_pods = now - state.since >= SETTLE_SECONDS and _settled_pods(state, now) > state.proven
    state = replace(state, has_ignored_pods=state.has_ignored_pods or ignores_pods)
    awaits_new_pods = bool(starts) or ready < ctx.target.replicas
    is_testing = awaits_new_pods or waiting > state.most_waiting or now - state.tested_at >= RECENT_SECONDS
    tested_at = now if is_testing else state.tested_at
    return replace(state, tested_at=tested_at, seen_at=now, most_waiting=max(state.most_waiting, waiting))


def _after_fall(state: FullPods, fall: float, now: float) -> FullPods:
    """Credit a fall of the queue to the new pods, or record that the queue falls this far without them."""
    has_new_pods = bool(state.starts) and state.ready > state.proven
    if has_new_pods and fall > state.usual_fall:
        return replace(state, proven=state.ready, most_waiting=0.0, fell_at=now)
    is_without_new_pods = _settled_pods(state, now) == state.ready
    return replace(state, usual_fall=max(state.usual_fall, fall if is_without_new_pods else 0.0), fell_at=now)


def _settled_pods(state: FullPods, now: float) -> int:
    """Return the pods that have been ready for so long that the queue no longer shows the jobs that they have taken."""
    return max(state.ready - int(sum(start.value for start in state.starts if now - start.at < SETTLE_SECONDS)), 0)


def demand(ctx: DecisionContext) -> float:
    """Return the waiting jobs together with those that the full pods are taken to run, or 0 while no job waits."""
    state = ctx.state.full_pods
    if state is None or not state.waiting or state.seen_at - state.since < SETTLE_SECONDS:
        return 0.0
    jobs_per_pod = ctx.policy.replicas.external_target or 0.0
    has_test_failed = ctx.now - state.tested_at > RATE_SECONDS
    if has_test_failed:
        return state.proven * jobs_per_pod
    return min(_settled_pods(state, ctx.now), state.proven + UNPROVEN_PODS) * jobs_per_pod + state.waiting
