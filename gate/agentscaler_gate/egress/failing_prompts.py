"""Finds the prompts that a provider cannot process, so that the egress proxy stops retrying them.

Question: does status 500 or 502 mean an outage, or is this one prompt at fault? The status is *ambiguous*. Retries help
in an outage, but only waste calls on a bad prompt.

Invariant: a prompt is blamed only if it has failed repeatedly, and another call has succeeded since its first failure.

Example: a prompt gets 500 seven times while other calls succeed, so the proxy returns the error to the agent. If 3 of
the last 20 successes had first got such an error too, the provider fails at random, and the prompt is not blamed.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

from cachetools import TTLCache

AMBIGUOUS_STATUSES: Final = (500, 502)
"""Statuses that an outage or the prompt itself can cause. With 429, 503 and 529, a provider reports its own state."""
MAX_SERVER_ERRORS: Final = 7
"""The gate stops retrying a prompt after this many failures. With an SDK's own two retries, it is sent 9 times."""
REMEMBER_SECONDS: Final = 60
"""For how long after its last failure a prompt is remembered. It outlasts the pauses between an SDK's retries."""
MAX_PROMPTS: Final = 2_000
"""The most prompts that are remembered, which bounds the memory."""
RECENT_SUCCESSES: Final = 20
"""How many successes show whether a provider fails at random. Fewer are noise, and more would outlast an outage."""
CURES_IN_AN_OUTAGE: Final = 3
"""If this many of the recent successes had first got an ambiguous error, the provider fails at random.

With a higher number, a pod with few calls would need minutes to notice that, and would give up valid prompts meanwhile.
A healthy provider that fails 1 % of the attempts reaches this number only 0.1 % of the time.
"""


@dataclass(slots=True)
class _Failures:
    """The ambiguous errors of one prompt: when the first one and the last counted one came, and how many count."""

    first_at: float
    last_at: float
    count: int = 0


class Cures:
    """Records which recent successes of one model were *cures*: successes of a prompt that had got an ambiguous error.

    A bad prompt never succeeds, so a cure shows that the provider was at fault.

    Attributes:
        last_at: When the latest such success came.
    """

    def __init__(self) -> None:
        self.last_at = -math.inf
        self._were_cured: deque[bool] = deque(maxlen=RECENT_SUCCESSES)

    @property
    def are_common(self) -> bool:
        """Whether the provider fails so often that a series of failures says nothing about a prompt."""
        return sum(self._were_cured) >= CURES_IN_AN_OUTAGE

    def succeeded(self, now: float, *, had_failed: bool) -> None:
        """Record a success."""
        self._were_cured.append(had_failed)
        if had_failed:
            self.last_at = now


class FailingPrompts:
    """Counts the ambiguous errors of each prompt until it succeeds.

    The count belongs to the prompt and not to its request, because each retry of a client is a new request, and only
    some clients mark it as a retry.
    """

    def __init__(self) -> None:
        self._failures: TTLCache[Hashable, _Failures] = TTLCache(MAX_PROMPTS, REMEMBER_SECONDS)

    def __bool__(self) -> bool:
        return bool(self._failures)

    def failed(self, prompt: Hashable, sent_at: float, now: float, *, is_probe: bool = False) -> None:
        """Record an ambiguous error of an attempt that was sent at `sent_at`.

        Two kinds of error do not raise the prompt's count:

        - The error of a *probe*, which is an attempt that tests an open circuit breaker. The outage explains it.
        - The error of an attempt that was sent before the last counted error. Many runs can send the same prompt at
          once, and errors return faster than successes, so a single burst would otherwise use up the prompt's attempts.
        """
        # A new record gets `sent_at` as its last error, so that this first error passes the check below.
        failures = self._failures.get(prompt) or _Failures(first_at=now, last_at=sent_at)
        if sent_at >= failures.last_at and not is_probe:
            failures.count += 1
            failures.last_at = now
        self._failures[prompt] = failures  # this also renews the entry's lifetime

    def succeeded(self, prompt: Hashable) -> bool:
        """Forget a prompt, because it has no fault of its own. Return whether it had failed."""
        return self._failures.pop(prompt, None) is not None

    def fails_alone(self, prompt: Hashable, worked_at: float) -> bool:
        """Return whether a prompt has used up its attempts. `worked_at` is when the last successful call was sent."""
        failures = self._failures.get(prompt)
        if failures is None:
            return False
        other_call_has_succeeded = worked_at > failures.first_at
        return failures.count >= MAX_SERVER_ERRORS and other_call_has_succeeded
