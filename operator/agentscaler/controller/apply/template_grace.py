"""Chooses the part of the default grace period of `spec.template` that protects runs. Pure.

Invariant: the period changes only together with an edit of the user. A new period replaces all pods, and their runs
would get only the old one. Any other write, such as an update of the gate, repeats the value that the Deployment's
annotation records. A Deployment without that annotation keeps the usual default.

Example: the pods have 600 s, and a run of 15 minutes succeeds. Nothing changes until the user's next release, whose
pods get 1800 s.
"""

from __future__ import annotations

from agentscaler.api.grace import period_for_measured, period_for_stated
from agentscaler.controller.status.facts import Inputs
from agentscaler.controller.write_progress import TemplateProgress
from agentscaler.core.estimators.removal.longest_run import known_seconds


def grace_for_runs(inputs: Inputs, progress: TemplateProgress) -> int:
    """Return the seconds that the template's runs need, or 0 if nothing calls for any."""
    workload = inputs.live.workload
    if workload is not None and workload.is_current(inputs.record):
        return workload.grace_for_runs
    stated = period_for_stated(inputs.gate.run_timeout_seconds if inputs.gate is not None else None)
    longest_seconds = known_seconds(inputs.previous_state.longest_run, inputs.now)
    measured = period_for_measured(longest_seconds) if _may_follow_measured_runs(inputs, progress) else 0
    return max(stated, measured)


def _may_follow_measured_runs(inputs: Inputs, progress: TemplateProgress) -> bool:
    workload = inputs.live.workload
    if workload is None or not progress.exiting_revision:
        return False
    # Without a spare pod, the service lacks the capacity of each old pod while that drains.
    can_surge = workload.max_surge.removesuffix("%") != "0"
    # Only the gate's hook keeps the agent working for the period, on which a scale-in relies.
    return can_surge and not workload.template.agent_has_own_hook
