"""The evidence that open provider calls give about a pod's capacity.

A run that makes progress keeps calls to its model provider open. A run that waits for a thread or the CPU keeps none.
The open calls of a pod therefore rise with its runs up to its concurrency ceiling, and then stay flat. That bend is the
*knee*. `estimators.concurrency.open_calls.knee` finds it.

The *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower. For example, a pod has
2.9 calls open with 3 runs, 5.8 with 6 runs, and still 5.8 with 12 runs. Its knee, and so its ceiling, is at 6 runs.

This module defines the data: `CallLevel` is what the pods count, and `Knee` is what the operator has concluded.

Terms:

- A *level* is a range of concurrent runs in one pod, named by its upper end. For example, level 8 covers 7 and 8 runs.
- The *scout* is one pod that takes more runs than the others, to find out whether pods can serve that many.
- A *decision* is one evaluation of one service: the operator reads its metrics and chooses its settings.
"""

from __future__ import annotations

from dataclasses import dataclass

WARM_UP_SECONDS = 60.0
"""A pod counts nothing for this long after it becomes ready. A cold pod is slow, and would look full."""


@dataclass(frozen=True, slots=True)
class CallLevel:
    """What runs did while their pod was at one level of concurrency.

    For example, a pod has 4 runs for 10 s, and has 3 calls open throughout. That adds 40 run-seconds and 30
    call-seconds to level 4, which is 0.75 calls per run.
    """

    concurrency: int
    """One of `cohort.LEVELS`."""
    run_seconds: float
    """The time that runs spent in the pod, summed over the runs."""
    call_seconds: float
    """The time for which provider calls were open, summed over the calls."""

    @property
    def calls_per_run(self) -> float:
        """The mean number of calls that a run had open."""
        return self.call_seconds / self.run_seconds if self.run_seconds else 0.0


@dataclass(frozen=True)
class Knee:
    """What the open calls show about a pod's capacity."""

    levels: tuple[CallLevel, ...] = ()
    """The evidence for each level, in ascending order. The sums decay, so that new evidence replaces the old."""
    runs: int = 0
    """The runs that a pod may be planned for; 0 if the operator sees no calls. It equals a known or suspected ceiling.
    Without one, it is a little above the runs that pods have served, so that they test the next level.
    """
    ceiling: int | None = None
    """The runs above which a pod opens no more calls; None if no such ceiling has been found, or one is only suspected.
    """
    is_suspected: bool = False
    """Whether the evidence favors a ceiling. A pod is then planned for no more than `runs`."""
    is_certain: bool = False
    """Whether the evidence proves a ceiling. Until it does, one pod, the scout, may take more runs to test it."""
    noise_seconds: float = 10.0
    """The noise of the evidence: the variance of the call time between two decisions, divided by its mean."""
    noise_windows: float = 2.0
    """The number of decisions over which `noise_seconds` is averaged. The initial guess counts as two.

    A "window" here is the time between two decisions, and not the metrics window.
    """


NO_CALLS = Knee()
"""The evidence before any call has been seen."""
