"""Do the metrics show the work of the pods? Every output that says so reads this one answer.

`estimators.demand.seen_work` finds the signs. The outputs differ on purpose. A dry run must not count a saving that is
in doubt, but a user should be alarmed only by evidence:

| Visibility       | ObjectivesMet  | Diagnosis      | A dry run counts the time |
|------------------|----------------|----------------|---------------------------|
| EARLY_RESPONSES  | WorkNotVisible | WorkNotVisible | no                        |
| USED_WITHOUT_RUN | NoRunsYet      | WorkNotVisible | no                        |
| NO_RUN           | NoRunsYet      |                | no                        |
| STOPPED          | WorkNotVisible | WorkNotVisible | no                        |
| HANGING          | WorkNotVisible |                | yes                       |
| NEW_RELEASE      |                |                | no                        |
| VISIBLE          |                |                | yes                       |

The guard `uncounted_work` reads the signs themselves, because several can apply at once and each keeps the pods.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from agentscaler.core.constraints import floor
from agentscaler.core.estimators.demand import first_run, seen_work
from agentscaler.core.model.context import DecisionContext


class WorkVisibility(Enum):
    """Whether the metrics show the work, or else the most specific cause for which they may not."""

    EARLY_RESPONSES = auto()
    """The agent responds before its work is done, and nothing counts that work."""
    USED_WITHOUT_RUN = auto()
    """The release has shown no run, although there are signs of work."""
    NO_RUN = auto()
    """The release has shown no run, and may have had no work."""
    STOPPED = auto()
    """Runs have abruptly stopped completing, and no gauge would count them if they hang."""
    HANGING = auto()
    """Runs have stopped completing, but a gauge counts them as load."""
    NEW_RELEASE = auto()
    """Runs have completed, but they may be those of the previous release."""
    VISIBLE = auto()


WITH_SIGNS_OF_UNSEEN_WORK: Final = frozenset(
    {WorkVisibility.EARLY_RESPONSES, WorkVisibility.USED_WITHOUT_RUN, WorkVisibility.STOPPED}
)
"""The cases in which the diagnosis must not say that the pods keep up."""
WITH_COMPLETE_LOAD: Final = frozenset({WorkVisibility.HANGING, WorkVisibility.VISIBLE})
"""The cases in which the load is known to include all work."""


def work_visibility(ctx: DecisionContext) -> WorkVisibility:
    """Return the first case that applies."""
    if seen_work.has_uncounted_jobs(ctx):
        return WorkVisibility.EARLY_RESPONSES
    if not ctx.state.has_seen_run and not first_run.has_completed_runs(ctx):
        return WorkVisibility.USED_WITHOUT_RUN if _has_signs_of_work(ctx) else WorkVisibility.NO_RUN
    if seen_work.have_runs_stopped(ctx):
        return WorkVisibility.STOPPED if seen_work.may_hang_unseen(ctx) else WorkVisibility.HANGING
    return WorkVisibility.VISIBLE if ctx.state.has_seen_run else WorkVisibility.NEW_RELEASE


def _has_signs_of_work(ctx: DecisionContext) -> bool:
    """Return whether a service without runs seems to work. One without any request does if the floor keeps pods."""
    has_requests_or_kept_pods = seen_work.has_only_quick_requests(ctx) or floor.replicas(ctx) > ctx.policy.replicas.min
    return (has_requests_or_kept_pods and seen_work.is_used_without_runs(ctx)) or seen_work.may_hang_unseen(ctx)
