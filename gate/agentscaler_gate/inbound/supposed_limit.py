"""Weighs the evidence that the agent has one particular limit on concurrent runs. No I/O.

Question: is there enough evidence to report this limit to the operator?

The pod is *full* while the agent serves as many runs as the supposed limit. If that limit is right, the agent refuses
runs (with 429 or 503) exactly while the pod is full. `limit_search.py` collects the cases, and two tests must pass:

1. The limit has enough *credit*. A refusal by a full pod earns one point, if a run has ended since the previous one. A
   *counterexample*, which is a run that is served above the limit or refused below it, costs three points.
2. Chance cannot explain why the refusals fall on a full pod.

Example: an agent serves 10 runs and refuses the 11th. Each time that a run ends, it serves one new run and refuses the
next. A limit of 10 needs 3.5 + 8 / 10^2 = 3.58 credits, which the fourth refusal provides. After the fifth, the agent
has served 14 runs below the limit. The chance that 5 random refusals among 19 runs hit exactly those that met a full
pod is 1 in 11,628. That is less than 1 in 10,000, so the limit is confirmed.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

_MIN_CREDIT: Final = 3.5
"""The credit that every limit needs, which takes four refusals. More would be safer, but each refusal fails a run."""
_SMALL_LIMIT_CREDIT: Final = 8.0
"""The additional credit that a limit of 1 needs. For other limits, it is divided by the square of the limit.

A rate limit resembles a small concurrency limit, because it too refuses a run just after another one has started.
"""
_COUNTEREXAMPLE_PENALTY: Final = 3.0
"""The credit that one counterexample costs. A limit therefore survives rare races, but not regular exceptions."""
_MIN_SURPRISE: Final = math.log(1e4)
"""The least `surprise` that confirms a limit. It stands for a chance of 1 in 10,000 that the pattern is random."""


@dataclass(slots=True)
class SupposedLimit:
    """A limit under test, with the evidence since the refusal that suggested it."""

    runs: int
    """The number of concurrent runs at which the pod is supposed to be full."""
    credit: float = 0.0
    refused_at: float = -math.inf
    """The time of the last refusal by a full pod."""
    refused_when_full: int = 0
    refused_below_limit: int = 0
    served_when_full: int = 0
    """Counts only very short requests, such as cache hits. A longer run that a full pod serves is a counterexample."""
    served_below_limit: int = 0
    confirmed: bool = False
    """Whether the evidence has been sufficient at some time. It stays true until the limit is dropped."""

    def count_refusal_when_full(self, now: float, strictness: float, *, earns_credit: bool) -> None:
        """Count a refusal at exactly the limit, and confirm the limit if the evidence is now sufficient.

        `strictness` is at least 1, and multiplies the thresholds of both tests.
        """
        self.refused_when_full += 1
        self.refused_at = now
        required_credit = strictness * (_MIN_CREDIT + _SMALL_LIMIT_CREDIT / self.runs**2)
        # Without a cap, an old limit would collect so much credit that it would outlast a change of the agent's
        # configuration. With the cap, a few counterexamples disprove it.
        self.credit = min(self.credit + earns_credit, required_credit + _COUNTEREXAMPLE_PENALTY)
        if self.credit >= required_credit and self.surprise >= strictness * _MIN_SURPRISE:
            self.confirmed = True

    def count_counterexample(self) -> None:
        """Count a run that was served above the limit, or refused below it."""
        self.credit -= _COUNTEREXAMPLE_PENALTY

    @property
    def is_disproved(self) -> bool:
        """Whether the counterexamples outweigh the refusals."""
        return self.credit < 0

    @property
    def surprise(self) -> float:
        """How unlikely it is that the refusals fall on a full pod by chance, as minus the logarithm of that chance.

        Suppose that refusals did not depend on whether the pod is full. Every choice of the refused runs among all runs
        would then be equally likely. The chance is the share of those choices that give the four observed counts, as in
        Fisher's exact test. For example, there are 11,628 ways to choose 5 of 19 runs, and only one of them picks
        exactly the 5 runs that met a full pod. The surprise is then ln(11,628) = 9.4.
        """
        # Compare the ratio of refused to served runs in a full pod with that below the limit, without dividing by 0.
        refusals_favor_full_pod = (
            self.refused_when_full * self.served_below_limit > self.refused_below_limit * self.served_when_full
        )
        if not refusals_favor_full_pod:
            return 0.0  # the opposite pattern can be unlikely too, but is no evidence of a limit
        refused = self.refused_when_full + self.refused_below_limit
        served = self.served_when_full + self.served_below_limit
        return (
            _log_arrangements(refused, served)
            - _log_arrangements(self.refused_when_full, self.served_when_full)
            - _log_arrangements(self.refused_below_limit, self.served_below_limit)
        )


def _log_arrangements(refused: int, served: int) -> float:
    """Return the logarithm of the number of ways to choose the refused runs among all runs."""
    return math.lgamma(refused + served + 1) - math.lgamma(refused + 1) - math.lgamma(served + 1)
