"""Says which termination grace period the measured runs call for."""

from __future__ import annotations

from math import ceil

from agentscaler.api.grace import MAX_GRACE_SECONDS, RUN_MARGIN, period_for_measured
from agentscaler.files.manifest_objects import at
from agentscaler.kube.read.live_state_parser import grace_seconds
from agentscaler.signals.run_length import RunLength
from agentscaler_cli.inputs.subject import Subject
from agentscaler_cli.terminal.notes import Note


def comparison(longest: RunLength, present_seconds: float) -> str:
    """Describe the longest run and the pods' grace period, with the period to set if that may abort a run."""
    bound = "at least" if longest.is_lower_bound else "up to"
    facts = (
        f"The longest measured runs take {bound} {ceil(longest.seconds)} s, and the pod template has a grace "
        f"period of {present_seconds:.0f} s."
    )
    if not _is_too_short(longest, present_seconds):
        return facts
    return (
        f"{facts} So that a release aborts no run, set terminationGracePeriodSeconds in it to "
        f"{period_for_measured(longest.seconds)} or more."
    )


def notes(subject: Subject) -> tuple[Note, ...]:
    """Return the comparison for a workload whose grace period is too short."""
    longest = subject.survey.longest_run
    pod = at(subject.workload, "spec", "template", "spec")
    if longest is None or pod is None or not _is_too_short(longest, grace_seconds(pod)):
        return ()
    return (Note(comparison(longest, grace_seconds(pod))),)


def _is_too_short(longest: RunLength, present_seconds: float) -> bool:
    """Return whether the period may abort such a run. A new period costs a rollout, so a margin alone is no reason."""
    possible_seconds = RUN_MARGIN * longest.seconds if longest.is_lower_bound else longest.seconds
    return present_seconds < min(possible_seconds, MAX_GRACE_SECONDS)
