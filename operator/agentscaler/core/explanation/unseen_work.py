"""What the user reads if the metrics may not show the work: the cause, and how to make that work visible.

The text is a line of the ObjectivesMet condition, because objectives that are measured on other requests than the
agent's work are not known to be met. `work_visibility` finds the cause. This module chooses the words.

For example, a service behind a gate answers 202 and works in a task. The user is told to list its model providers, so
that the gate can count the tasks by their calls.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.demand import first_run, seen_work
from agentscaler.core.explanation.work_visibility import WorkVisibility
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.wording import rounded

UNSEEN_WORK = "Objectives cannot be judged."
"""The start of the line."""
_ADVISED_FACTOR = 10
"""The advised latency target of a quick service, in request durations. The limit of 30 would leave no margin."""
_COUNT_CALLS = "set spec.gate.providers, and set spec.tuning.workers.initial to the runs that a pod executes at once"
"""The remedy for work that continues after its response."""
_EARLY_RESPONSES = (
    "The agent responds before its work is done, as with status 202 or a progress message on a WebSocket, and that "
    f"work is not counted. To count it by its model calls, {_COUNT_CALLS}. If those requests start no work, leave them "
    "out of spec.gate.runs."
)
"""The message for a gate that sees early responses, but lacks the model calls or the capacity of a pod."""
_ACCEPTED_REQUESTS = (
    "The agent answers requests with status 202, and the work after that is not counted. To count it by its model "
    f"calls, add spec.gate, {_COUNT_CALLS}. Alternatively, name a gauge of that work in "
    "spec.signals.overrides.inFlight. If those requests start no work, leave them out of "
    "spec.signals.overrides.requests."
)
"""The same for a service with only its own metrics."""
_STOPPED_WITHOUT_GAUGE = (
    "Runs have abruptly stopped completing. Either the traffic has ended or they hang, so no pod is removed for 15 "
    "minutes. To tell the two apart, name a gauge of the runs in flight in spec.signals.overrides.inFlight, or add "
    "spec.gate."
)
"""The message for a service whose runs are visible only when they end."""
_STOPPED_WITH_GAUGE = "Runs are in flight, but have stopped completing. Check the agent and its model provider."
"""The message for a service whose hanging runs count as load, but have no latency yet."""
_NO_JOB_SEEN = (
    "The queue has shown no job yet. That needs no action if the service has had no work. Otherwise check the queue's "
    "name and database in spec.tuning.replicas.externalDemand, and in the settings of the broker's exporter."
)
"""The message for a queue worker."""
_EXACT_CODES = " If fewer than half of the requests are runs, make the exporter record exact status codes, and not 2xx."
"""The remedy for a service whose quick requests may have had status 202."""
_REMEDY_WITH_GATE = (
    f"If the agent works after its response, {_COUNT_CALLS}. If its runs are not POST requests, event streams or "
    "WebSockets, select them in spec.gate.runs."
)
"""How to make the runs of a service with a gate visible."""
_REMEDY_WITHOUT_GATE = (
    "If the agent streams or uses WebSockets, add spec.gate, and set spec.tuning.workers.initial to the runs that a "
    "pod executes at once. If it works after its response, also set spec.gate.providers. "
    "Alternatively, time whole runs in the agent, and name those metrics in spec.signals.overrides.requests, "
    "failedRequests, duration and latency."
)
"""The same for a service with only its own metrics."""


class UnseenWork(NamedTuple):
    """Why the objectives are not known to be met."""

    reason: Reason
    message: str


def unseen_work(ctx: DecisionContext, visibility: WorkVisibility) -> UnseenWork | None:
    """Return why the objectives may miss the work, or None if they can be judged."""
    match visibility:
        case WorkVisibility.EARLY_RESPONSES:
            message = _EARLY_RESPONSES if ctx.policy.has_inbound_gate else _ACCEPTED_REQUESTS
            return UnseenWork(Reason.WORK_NOT_VISIBLE, message)
        case WorkVisibility.USED_WITHOUT_RUN | WorkVisibility.NO_RUN:
            return UnseenWork(Reason.NO_RUNS_YET, _no_run_seen(ctx))
        case WorkVisibility.STOPPED:
            return UnseenWork(Reason.WORK_NOT_VISIBLE, _STOPPED_WITHOUT_GAUGE)
        case WorkVisibility.HANGING:
            return UnseenWork(Reason.WORK_NOT_VISIBLE, _STOPPED_WITH_GAUGE)
        case WorkVisibility.NEW_RELEASE | WorkVisibility.VISIBLE:
            return None


def _no_run_seen(ctx: DecisionContext) -> str:
    """Return the message for a service whose release has shown no run."""
    if ctx.policy.replicas.queue is not None:
        return _NO_JOB_SEEN
    if seen_work.has_only_quick_requests(ctx):
        action = "tighten" if ctx.policy.objectives.latency else "set"
        is_grouped = first_run.may_hide_early_responses(ctx.observation)
        seconds = rounded(first_run.shortest_run_seconds(ctx.policy))
        cause = (
            f"This release has shown no run yet, {'and mostly' if is_grouped else 'only'} requests of less than "
            f"{seconds} s. If those are the runs, {action} spec.objectives.latency to "
            f"about {_ADVISED_FACTOR} times their duration.{_EXACT_CODES if is_grouped else ''}"
        )
    else:
        cause = "This release has shown no run yet. That needs no action if the service has had no work."
    return f"{cause} {_REMEDY_WITH_GATE if ctx.policy.has_inbound_gate else _REMEDY_WITHOUT_GATE}"
