"""The rules that scale a service without a gate, and how each one is switched off."""

from __future__ import annotations

from collections.abc import Callable

from agentscaler.core.estimators.search.episodes import MARGIN
from benchmarks.control.objectives.agents import MAX_REPLICAS
from benchmarks.control.overrides import Argument, Returns

Replacement = tuple[str, Callable[..., object]]
"""A function of the core as MODULE.NAME, and the function that takes its place."""

_SEARCH = "estimators.search."
_NO = Returns(False)
_YES = Returns(True)
_NO_PODS = Returns(0)

RULES: dict[str, Replacement] = {
    "pods for the limit of the search": (_SEARCH + "results.replicas", _NO_PODS),
    "scale-in by small steps": (_SEARCH + "results.fewest_replicas", _NO_PODS),
    "planning for the runs of the good rate": (_SEARCH + "results.earned_runs", Returns(0.0)),
    "no pods that would be idle": (_SEARCH + "results.most_useful_replicas", Returns(2 * MAX_REPLICAS)),
    "ignoring runs after a disturbance": (_SEARCH + "learning._is_disturbed", _NO),
    "waiting until a miss has lasted": (_SEARCH + "harm._has_miss_lasted", _YES),
    "early signs of harm in a trial": (_SEARCH + "harm._failed_trial", Returns(None)),
    "slow scrapes as a harm": ("estimators.scrapes.is_wait_harmful", _NO),
    "an OOM kill as a harm": (_SEARCH + "harm._has_load_killed_pod", _NO),
    "a larger step for a gross harm": (_SEARCH + "episodes._margin", Returns(MARGIN)),
    "removing pods that have not helped": (_SEARCH + "episodes.is_worse", _YES),
    "the return after an incident": (_SEARCH + "periods._return_after_incident", Argument(0)),
    "testing a tolerated harm again": (_SEARCH + "periods._is_tolerance_outdated", _NO),
    "testing the limit again": (_SEARCH + "periods._is_retest_due", _NO),
    "accepting longer runs as usual": (_SEARCH + "periods._have_runs_changed", _NO),
    "pauses between tests": (_SEARCH + "pauses.is_over", _YES),
    "staying below the peak of runs": ("estimators.own_metrics.peak.replicas", _NO_PODS),
    "adding the wait of scrapes to the latency": ("estimators.slo.hidden_wait.hidden_wait_seconds", Returns(0.0)),
    "pods while scrapes time out": ("estimators.scrapes.trial_replicas", _NO_PODS),
    "keeping pods while runs fail": ("estimators.slo.failing_runs.replicas_to_keep", _NO_PODS),
    "pods for the memory of runs": ("estimators.memory.crowding.memory_replicas", _NO_PODS),
    "more pods after OOM kills": ("estimators.memory.crowding.replicas_after_kills", _NO_PODS),
}
