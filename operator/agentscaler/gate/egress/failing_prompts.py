"""The prompts that have just got server errors. It limits how often the gate repeats one."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

from cachetools import TTLCache

MAX_SERVER_ERRORS: Final = 7
"""The gate retries no prompt that has failed this often beside calls that succeed. An SDK's two retries make it 9."""
REMEMBER_SECONDS: Final = 60
"""For how long after its last failure a prompt is remembered. It outlasts the pauses between an SDK's retries."""
MAX_PROMPTS: Final = 2_000
"""The most prompts that are remembered, which bounds the memory."""
RECENT_SUCCESSES: Final = 20
"""How many successes show whether a provider fails at random. Fewer would be noise, and more would show it too late."""
CURES_IN_AN_OUTAGE: Final = 8
"""If this many of them needed a retry, 40 % of all attempts fail. Sound prompts then reach `MAX_SERVER_ERRORS` too."""


@dataclass(slots=True)
class _Failures:
    first_at: float
    last_at: float
    count: int = 0


class Cures:
    """Which recent successes of one target followed a server error. A prompt that always fails is never among them."""

    def __init__(self) -> None:
        self._were_cured: deque[bool] = deque(maxlen=RECENT_SUCCESSES)

    @property
    def are_common(self) -> bool:
        """Whether the provider fails so often that a series of failures says nothing about a prompt."""
        return sum(self._were_cured) >= CURES_IN_AN_OUTAGE

    def succeeded(self, *, had_failed: bool) -> None:
        """Record a success."""
        self._were_cured.append(had_failed)


class FailingPrompts:
    """Counts the failures of each prompt until it succeeds.

    The count belongs to the prompt and not to its request, because each retry of a client is a new request, and only
    some clients mark it as a retry.
    """

    def __init__(self) -> None:
        self._failures: TTLCache[Hashable, _Failures] = TTLCache(MAX_PROMPTS, REMEMBER_SECONDS)

    def __bool__(self) -> bool:
        return bool(self._failures)

    def failed(self, prompt: Hashable, sent_at: float, now: float) -> None:
        """Record a server error that no open circuit breaker explains.

        Concurrent attempts count once. Many clients can send the same prompt, and errors return before any success.
        """
        failures = self._failures.get(prompt) or _Failures(first_at=now, last_at=sent_at)
        if sent_at >= failures.last_at:
            failures.count += 1
            failures.last_at = now
        self._failures[prompt] = failures

    def succeeded(self, prompt: Hashable) -> bool:
        """Forget a prompt, because it has no fault of its own. Return whether it had failed."""
        return self._failures.pop(prompt, None) is not None

    def fails_alone(self, prompt: Hashable, worked_at: float) -> bool:
        """Return whether a prompt has used up its attempts. `worked_at` is when the last successful call was sent."""
        failures = self._failures.get(prompt)
        return failures is not None and failures.count >= MAX_SERVER_ERRORS and worked_at > failures.first_at
