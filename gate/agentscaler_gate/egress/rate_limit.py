"""What status 429 means for a call and for new runs. Pure: the caller supplies the time."""

from __future__ import annotations

import math
import re
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from cachetools import LRUCache

from agentscaler_gate.egress.headers import PER_REQUEST_HEADER
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_runtime.deadline import Deadline
from agentscaler_runtime.target import Operation, Target

PROMPT_SECONDS: Final = 2.0
"""The longest hold of a call whose client may want to fall back."""
BLOCKED_SECONDS: Final = 40.0
"""While no throttled call gets through, the longest hold of a call, including the client's own retries."""
STUCK_SECONDS, OVERLOAD_SHARE = 1.5, 0.25
"""A limit is an overload if it has held a call for this long, and refuses this share of new calls. Less happens by
chance, or to a prompt that is too large."""
_SMOOTHING, _BLOCK_SECONDS, _DISTRUST_SECONDS = 0.1, 2.0, 60.0
_DISTRUST_FACTOR: Final = 10.0
"""Each further second of a block costs this much trust. Short ones happen by chance if other pods take the quota."""
CURRENT_SECONDS, _KNOWN_SECONDS = 15.0, 600.0
_MAX_KINDS: Final = 256
_TENANT_OR_TIER: Final = re.compile(rb'"(?:user|user_id|safety_identifier|service_tier)"\s*:\s*"([^"]{0,256})')


@dataclass(slots=True)
class CallHistory:
    """The history of the calls that a provider cannot tell apart, except by their prompts.

    Attributes:
        recovered_at: When a throttled call last succeeded, or a new call took the quota that it was waiting for.
        refused_share: The moving average of the first attempts that were throttled.
        refused_since: The first 429 since the last success.
        blocked_at: When calls last got nothing but 429 for a while.
        distrusted_until: Until when the limit is suspected of counting refused calls.
        has_resumed: Whether any call has succeeded after a 429.
    """

    calls_model: bool
    is_flex: bool
    worked_at: float = -math.inf
    throttled_at: float = -math.inf
    recovered_at: float = -math.inf
    refused_share: float = 0.0
    refused_since: float = math.inf
    blocked_at: float = -math.inf
    distrusted_until: float = -math.inf
    has_resumed: bool = False

    def recovers(self, now: float) -> bool:
        """Return whether throttled calls get through."""
        return now - self.recovered_at < CURRENT_SECONDS

    def refills(self, now: float) -> bool:
        """Return whether the limit keeps admitting calls. One that counts refusals admits none for a while."""
        return self.recovers(now) and now > self.distrusted_until

    def is_worth_a_retry(self, now: float) -> bool:
        """Return whether the limit has been seen to pass. A futile retry may take the quota of another run."""
        return self.recovers(now) or (self.has_resumed and now - self.blocked_at > _DISTRUST_SECONDS)

    def succeeded(self, now: float, failures: int) -> None:
        """Record the success of a call that was throttled this often before."""
        # A tight limit admits few calls, and any may be a new one. If the recovery lapsed, the whole queue would start.
        if failures or (self.blocked_at > self.worked_at and self.recovers(now)):
            self.recovered_at = now
        self.worked_at, self.refused_since, self.has_resumed = now, math.inf, self.throttled_at > -math.inf
        if not failures:
            self.refused_share -= _SMOOTHING * self.refused_share

    def throttled(self, now: float, failures: int) -> None:
        """Record a 429 for a call that was throttled this often before."""
        self.throttled_at, self.refused_since = now, min(self.refused_since, now)
        if (seconds := now - self.refused_since - _BLOCK_SECONDS) >= 0:
            until = now + min(_DISTRUST_FACTOR * seconds, _DISTRUST_SECONDS)
            self.blocked_at, self.distrusted_until = now, max(self.distrusted_until, until)
        if not failures:
            self.refused_share += _SMOOTHING * (1 - self.refused_share)


class RateLimits:
    """The rate limits of all providers.

    A limit is *partial* if another kind of calls succeeds without being throttled. It passes through, because held
    calls would take the workers from runs that it does not concern.
    """

    def __init__(self) -> None:
        self._kinds: LRUCache[Hashable, CallHistory] = LRUCache(_MAX_KINDS)

    def kind(self, provider: str, target: Target, headers: Mapping[str, str], body: bytes | bytearray) -> CallHistory:
        """Classify a call. Any header may name a tenant."""
        named = frozenset(each for each in headers.items() if not PER_REQUEST_HEADER.fullmatch(each[0]))
        members = _TENANT_OR_TIER.findall(body)
        new = CallHistory(target.operation is not Operation.OTHER, b"flex" in members)
        return self._kinds.setdefault((provider, target, hash((named, *members))), new)

    def deadlines(
        self, kind: CallHistory, now: float, arrived_at: float, *, earlier_seconds: float | None, runs_queue: bool
    ) -> Iterator[Deadline]:
        """Yield the deadlines of a throttled request.

        Args:
            kind: The kind of the call.
            now: The current time.
            arrived_at: When the request arrived.
            earlier_seconds: How long before its arrival the call was first throttled, if the client has repeated it.
                It is 0 if the client does not retry, and minus infinity if the client has stated how long it waits.
            runs_queue: Whether runs are waiting for a worker.
        """
        if kind.is_flex:
            yield Deadline(now, HoldEnd.FLEX_TIER)
        if self._is_partial(now):
            yield Deadline(now, HoldEnd.PARTIAL_LIMIT)
        if earlier_seconds is None:
            yield Deadline(arrived_at + PROMPT_SECONDS, HoldEnd.FIRST_ATTEMPT)
        if kind.recovers(now):
            return
        if runs_queue:  # they may use a key that the gate has not seen, and a held call keeps a worker
            yield Deadline(now, HoldEnd.LIMIT_BLOCKS_QUEUE)
        if earlier_seconds is not None:
            # A new or idle pod has seen no success either, so the limit first gets the time to pass.
            never_works = now - kind.worked_at > _KNOWN_SECONDS and now - kind.refused_since > BLOCKED_SECONDS
            seconds = PROMPT_SECONDS if earlier_seconds >= 0 and never_works else BLOCKED_SECONDS - earlier_seconds
            yield Deadline(arrived_at + seconds, HoldEnd.LIMIT_NOT_PASSING)

    def _is_partial(self, now: float) -> bool:
        since = now - _KNOWN_SECONDS
        return any(each.calls_model and each.throttled_at < since < each.worked_at for each in self._kinds.values())
