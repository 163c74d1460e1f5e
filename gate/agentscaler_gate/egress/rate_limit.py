"""Interprets status 429 from a model provider, for the gate's egress proxy. Pure: the caller supplies the time.

A call that gets 429 is *throttled*. The proxy can *hold* it: it keeps the agent waiting and retries the call, so that
the run (the agent request) does not fail. But a hold also delays an agent that would fall back to another model.

Question: will this rate limit pass, so that holding a throttled call saves its run?

A provider can limit each model, key, tenant or tier separately. The gate therefore keeps one `KindHistory` for each
*kind* of call, which is all the calls that differ only in their prompts. A kind *recovers* while its throttled calls
get through in the end. It is *blocked* while it gets nothing but 429.

Invariant: a throttled call is held for more than 40 s only while its kind recovers, or if the agent has set the hold
time with the header `X-Agentscaler-Max-Hold`. Otherwise the hold would only delay the agent's fallback.

Example: in a new pod, a call gets 429, and no call gets through. The gate holds its first request for at most 2 s. The
SDK repeats the call 3 s after it first sent it, and the gate holds that request for at most the remaining 37 s. If runs
are waiting for a worker, the gate returns each 429 at once.
"""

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

BRIEF_HOLD_SECONDS: Final = 2.0
"""The longest hold of a call whose agent should get the 429 soon, because it may want to fall back."""
MAX_BLOCKED_HOLD_SECONDS: Final = 40.0
"""While no throttled call gets through, the longest hold of a call, including the client's own retries."""
CURRENT_SECONDS: Final = 15.0
"""For this long, a recovery or a failure describes the present state of a provider."""
_KNOWN_SECONDS: Final = 600.0
"""For this long, a success shows that a kind of call can work, and a 429 that it has a limit."""
_SMOOTHING: Final = 0.1
"""The weight of each new call in `KindHistory.refused_share`, which thus reflects about the last ten calls."""
_BLOCKED_AFTER_SECONDS: Final = 2.0
"""A kind is blocked after this long with nothing but 429."""
_DISTRUST_FACTOR: Final = 10.0
"""The seconds of *distrust* for each second of a block.

Some providers count refused calls against the limit, so retries can prolong a block. After a block, the gate therefore
distrusts the limit for a while, which means that it rations its retries. The distrust grows gradually, because short
blocks happen by chance if other pods take the quota.
"""
_DISTRUST_SECONDS: Final = 60.0
"""The longest distrust after a block."""
_MAX_KINDS: Final = 256
"""The most kinds that are remembered. Each user can be a kind, so the table needs a bound."""
_TENANT_OR_TIER: Final = re.compile(rb'"(?:user|user_id|safety_identifier|service_tier)"\s*:\s*"([^"]{0,256})')
"""The members of a request body by which a provider may choose the limit."""


@dataclass(slots=True)
class KindHistory:
    """The history of the calls that a provider cannot tell apart, except by their prompts.

    Attributes:
        calls_model: Whether the calls use a model, and do not only list models or files, for example.
        is_flex: Whether they ask for the flex tier, whose clients are expected to fall back after a 429.
        worked_at: When a call last succeeded.
        throttled_at: When a call last got 429.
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
        """Return whether throttled calls get through, and the limit is not distrusted. Retries are then harmless."""
        return self.recovers(now) and now > self.distrusted_until

    def is_worth_a_retry(self, now: float) -> bool:
        """Return whether the limit has been seen to pass: now, or earlier and without a recent block."""
        has_no_recent_block = now - self.blocked_at > _DISTRUST_SECONDS
        return self.recovers(now) or (self.has_resumed and has_no_recent_block)

    def never_works(self, now: float) -> bool:
        """Return whether calls have had no success for so long that holding another one is futile."""
        has_no_recent_success = now - self.worked_at > _KNOWN_SECONDS
        # A new or idle pod has seen no success either, so the 429s must also have outlasted one whole hold.
        return has_no_recent_success and now - self.refused_since > MAX_BLOCKED_HOLD_SECONDS

    def succeeded(self, now: float, failures: int) -> None:
        """Record the success of a call that was throttled `failures` times before."""
        # The kind recovers if a throttled call has succeeded (`failures` > 0). Under a tight limit, however, a new call
        # can take the quota that a held call was waiting for. A success that ends a block therefore extends a current
        # recovery too. If the recovery lapsed, the gate would stop keeping new runs in the queue, and all would start.
        ends_block = self.blocked_at > self.worked_at
        if failures or (ends_block and self.recovers(now)):
            self.recovered_at = now
        self.worked_at = now
        self.refused_since = math.inf
        self.has_resumed = self.throttled_at > -math.inf
        if not failures:  # each call counts once in the share, with its first attempt
            self.refused_share -= _SMOOTHING * self.refused_share

    def throttled(self, now: float, failures: int) -> None:
        """Record a 429 for a call that was throttled `failures` times before."""
        self.throttled_at = now
        self.refused_since = min(self.refused_since, now)
        # For example, after 5 s with nothing but 429, the block has lasted 3 s, and the distrust lasts another 30 s.
        blocked_seconds = now - self.refused_since - _BLOCKED_AFTER_SECONDS
        if blocked_seconds >= 0:
            distrust_seconds = min(_DISTRUST_FACTOR * blocked_seconds, _DISTRUST_SECONDS)
            self.blocked_at = now
            self.distrusted_until = max(self.distrusted_until, now + distrust_seconds)
        if not failures:  # each call counts once in the share, with its first attempt
            self.refused_share += _SMOOTHING * (1 - self.refused_share)


class RateLimits:
    """The rate limits of all providers.

    A limit is *partial* if another kind of calls succeeds without being throttled. The gate then holds no
    throttled call, because held calls would take the workers from runs that the limit does not concern.
    """

    def __init__(self) -> None:
        self._kinds: LRUCache[Hashable, KindHistory] = LRUCache(_MAX_KINDS)

    def kind(self, provider: str, target: Target, headers: Mapping[str, str], body: bytes | bytearray) -> KindHistory:
        """Return the history of a call's kind. Any header may name a tenant, unless it differs for each request."""
        stable_headers = frozenset(header for header in headers.items() if not PER_REQUEST_HEADER.fullmatch(header[0]))
        tenant_and_tier = _TENANT_OR_TIER.findall(body)
        key = (provider, target, hash((stable_headers, *tenant_and_tier)))
        empty = KindHistory(calls_model=target.operation is not Operation.OTHER, is_flex=b"flex" in tenant_and_tier)
        return self._kinds.setdefault(key, empty)

    def deadlines(
        self,
        kind: KindHistory,
        now: float,
        arrived_at: float,
        *,
        earlier_seconds: float | None,
        runs_queue: bool,
        has_max_hold_header: bool = False,
    ) -> Iterator[Deadline]:
        """Yield each reason for which the hold of a throttled request ends, with its time. The earliest applies.

        Args:
            kind: The kind of the call.
            now: The current time.
            arrived_at: When the request arrived.
            earlier_seconds: How long the call had already been throttled when the request arrived. It is None for the
                first request of an SDK that may retry, and 0 for that of an SDK that never does.
            runs_queue: Whether runs are waiting for a worker.
            has_max_hold_header: Whether the agent has set the hold time itself. The gate then need not guess how soon
                the agent wants its 429, and ignores `earlier_seconds`.
        """
        if kind.is_flex:
            yield Deadline(now, HoldEnd.FLEX_TIER)
        if self._is_partial(now):
            yield Deadline(now, HoldEnd.PARTIAL_LIMIT)
        # The agent may want to fall back, so it gets its first 429 soon. The SDK's retry is held for longer.
        if earlier_seconds is None and not has_max_hold_header:
            yield Deadline(arrived_at + BRIEF_HOLD_SECONDS, HoldEnd.FIRST_ATTEMPT)
        # Throttled calls get through in the end, so the remaining rules do not shorten the hold.
        if kind.recovers(now):
            return
        # A held call keeps its run's worker. The queued runs could use that worker, because they may have another API
        # key, which is not throttled.
        if runs_queue:
            yield Deadline(now, HoldEnd.LIMIT_BLOCKS_QUEUE)
        if earlier_seconds is not None and not has_max_hold_header:
            hold_seconds = BRIEF_HOLD_SECONDS if kind.never_works(now) else MAX_BLOCKED_HOLD_SECONDS - earlier_seconds
            yield Deadline(arrived_at + hold_seconds, HoldEnd.LIMIT_NOT_PASSING)

    def _is_partial(self, now: float) -> bool:
        """Return whether any kind of model call has recently succeeded, and has not recently been throttled."""
        since = now - _KNOWN_SECONDS
        return any(kind.calls_model and kind.throttled_at < since < kind.worked_at for kind in self._kinds.values())
