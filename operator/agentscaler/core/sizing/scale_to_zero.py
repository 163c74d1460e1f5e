"""When may the last pod be removed?

A service can have a minimum of zero replicas in three ways:

- It may *sleep*. A gate without an agent, the *standby*, then parks new requests until a pod has started.
- It is a *queue worker*, whose pods take jobs from a message broker. The broker keeps new jobs.
- A schedule sets the minimum to zero for certain hours.

The module `replicas` calls this one only if the minimum is zero and there is no *external demand*, which is work such
as a job in the broker or a request in the standby.

Invariant: pods whose load is unknown or only partly known never count as idle. If the broker's queue is only partly
known, this module may propose zero replicas, but `constraints.guards.health.missing_data` keeps the pods.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal
from agentscaler.core.sizing.rules import Rule
from agentscaler.core.sizing.stabilization import constraints_for_queue

_RULE = "rest"
"""The label of this change in `explain` and in decision records. It is unrelated to the package `core.rest`."""


def needs_no_pods(ctx: DecisionContext) -> bool:
    """Return whether a service without external demand has nothing to do."""
    if ctx.policy.replicas.sleep is not None:
        return sleep.needs_no_pods(ctx)
    return ctx.current.replicas == 0 or _are_pods_idle(ctx)


def propose_zero_replicas(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Propose no replicas, with the stabilization constraints that may still delay the scale-in."""
    sleep_policy = ctx.policy.replicas.sleep
    if sleep_policy is not None:  # The idle time has already passed, so no window applies.
        why = f"the service was unused for {sleep_policy.idle_seconds} s"
        return replace(proposal, needed=0).set_replicas(_RULE, Rule.SCALE_TO_ZERO, 0, Reason.IDLE, why)

    constraints = tuple(constraints_for_queue(ctx, need=0)) if _waits_for_stabilization_window(ctx) else ()
    proposal = replace(proposal, needed=0, constraints=constraints)
    is_queue_worker_with_zero_minimum = queue.idles(ctx)
    if is_queue_worker_with_zero_minimum:
        return proposal.set_replicas(_RULE, Rule.SCALE_TO_ZERO, 0, Reason.IDLE, "the queue is empty")
    why = "the service is idle, and a schedule allows zero replicas"
    return proposal.set_replicas(_RULE, Rule.SCALE_TO_ZERO, 0, Reason.SCHEDULED, why)


def _are_pods_idle(ctx: DecisionContext) -> bool:
    """Return whether the pods have no runs, and have completed none recently."""
    work = ctx.work
    if work is None:
        # If the queue is the only source of demand, the empty queue is all the evidence that there can be.
        return ctx.knowledge is Knowledge.EXTERNAL
    if not work.certain or work.load:
        # Some pod has not reported its load, or there are running or queued runs.
        return False
    if _waits_for_stabilization_window(ctx):
        return not ctx.amount(SignalName.REQUEST_RATE_60)  # Short runs can start and end between two scrapes.
    return ctx.value(SignalName.REQUEST_RATE_600) == 0  # No run has ended for ten minutes. An unknown rate is not 0.


def _waits_for_stabilization_window(ctx: DecisionContext) -> bool:
    """Return which of two waits comes before the removal of the last pod.

    Normally, the pod stays until no run has ended for ten minutes, and the result is False. Queue workers, and pods
    that do not count their completed runs, wait for the stabilization window instead, as in any other scale-in.
    """
    is_queue_worker = queue.idles(ctx) or ctx.knowledge is Knowledge.EXTERNAL
    return is_queue_worker or ctx.has_only_gauge
