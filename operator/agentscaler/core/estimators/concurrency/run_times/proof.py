"""Up to which concurrency do run times prove that a pod does not slow down?

The answer is the *proven concurrency*. The operator may plan a pod for that many runs, so a higher one saves pods. This
module is the counterpart of `curve`, which looks for a *ceiling*: a concurrency above which runs get slower. That
`curve` has found no ceiling does not yet prove that there is none.

The conclusions come from scores, which `proof_evidence` updates with new run times:

- A *level* is one of the concurrencies 1, 2, 3, 4, 5, 6, 8, 10 and so on (`LEVELS`).
- The *score* of a level is the log likelihood of "no ceiling" relative to a ceiling at that level. It is positive if
  runs above the level were no slower, and negative if they were slower. There are no scores before the first run times.
- A level is *cleared* once its score reaches 3 (`PLAUSIBLE`), which is odds of 20 to 1 that it is not the ceiling.

Invariant: this module never sets a ceiling. If the provider slows down, new runs are slower than earlier ones, just as
with a ceiling. Slower runs may therefore only delay the proof.

Example: a concurrency of 4 is proven, and recent runs at that concurrency took 10 s. Now the runs at concurrency 6 take
10 s too. A ceiling at 4 predicts 15 s, and one at 5 predicts 12 s, so the scores of both levels rise. Once both are
cleared, the proven concurrency is 6. It rises no further, because no run has been above 6.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp, inf

from agentscaler.core.estimators.concurrency.run_times.curve import PLAUSIBLE, TIED, score_of_no_ceiling
from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.curve import Curve

DOUBTFUL_SCORE = -PLAUSIBLE / 2
"""Below this score, runs above a level have probably been slower. The odds are more than 4 to 1."""
LOWEST_SCORE = -PLAUSIBLE
"""At this score, runs above a level have clearly been slower. `proof_evidence` lets no score fall further."""


def proven_concurrency(scores: tuple[float, ...], previous: float) -> float:
    """Return the proven concurrency: the first level from the `previous` one on that is not cleared.

    For example, levels 4 and 5 are cleared and level 6 is not. The ceiling is then 6 or higher. Runs get slower only
    above a ceiling, so 6 is harmless in either case.
    """
    candidates = [(level, score) for level, score in zip(LEVELS, scores, strict=False) if level >= previous]
    proven = previous
    for (_, score), (next_level, _) in pairwise(candidates):
        is_cleared = score >= PLAUSIBLE
        if not is_cleared:
            break
        proven = float(next_level)
    return proven


def lowest_contradicted_level(scores: tuple[float, ...], curve: Curve) -> float:
    """Return the lowest level at which the scores of both this module and `curve` favor a ceiling, or infinity.

    A level may have been cleared by a few lucky runs. `run_time_learning` therefore lowers the proven concurrency to
    the result. Both modules have to agree, because a slower provider lowers the scores of this one too.
    """
    for level, proof_score, curve_score in zip(LEVELS, scores, curve.scores, strict=False):
        # In `curve`, a higher score speaks for a ceiling. A lead of less than `TIED` does not count.
        curve_favors_ceiling = curve_score > score_of_no_ceiling(curve) + TIED
        if proof_score < DOUBTFUL_SCORE and curve_favors_ceiling:
            return level
    return inf


def chance_of_no_slowdown(scores: tuple[float, ...], proven: float) -> float:
    """Return the probability that runs above the proven concurrency are no slower. It is 1 without any scores."""
    # The score of the first level from the proven one on is the logarithm of the odds for that.
    log_odds = next((score for level, score in zip(LEVELS, scores, strict=False) if level >= proven), inf)
    return 1.0 / (1.0 + exp(-max(log_odds, LOWEST_SCORE)))


def is_doubtful(scores: tuple[float, ...], proven: float) -> bool:
    """Return whether runs above the proven concurrency have been slower, whether the pod or the provider caused it."""
    return any(level >= proven and score < DOUBTFUL_SCORE for level, score in zip(LEVELS, scores, strict=False))


def first_level_with_slowdown(scores: tuple[float, ...], proven: float) -> float:
    """Return the lowest level from the proven concurrency on above which runs have clearly been slower, or infinity."""
    for level, score in zip(LEVELS, scores, strict=False):
        if level >= proven and score <= LOWEST_SCORE:
            return level
    return inf
