"""Interprets status 429 from a model provider, for the gate's egress proxy. Pure: the caller supplies the time.

A call that gets 429 is *throttled*. The proxy can *hold* it: it keeps the agent waiting and retries the call, so that
the run (the agent request) does not fail. But a hold also delays an agent that would fall back to another model.

Question: will this rate limit pass, so that holding a throttled call saves its run?

A provider can limit each model, key, tenant or tier separately. The gate therefore keeps one `CallHistory` for each
*kind* of call, which is all the calls that differ only in their prompts. A kind *recovers* while its throttled calls
get through in the end. It is *blocked* while it gets nothing but 429. Some providers count refused calls against the
limit, so retries can prolong a block. After a block, the gate therefore *distrusts* the limit for a while, and rations
its retries. A client can *ask for a hold* of a given length with the header `X-Agentscaler-Max-Hold`.

Invariant: unless its client has asked for a hold, a throttled call is held for more than `BLOCKED_SECONDS` only while
its kind recovers. Otherwise the hold would only delay the agent's fallback.

Example: in a new pod, a call gets 429, and no call gets through. The gate holds its first attempt for at most 2 s. The
SDK repeats it 3 s after the first 429, and the gate holds that attempt for at most the remaining 37 s. If runs are
waiting for a worker, the gate returns each 429 at once.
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

PROMPT_SECONDS: Final = 2.0
"""The longest hold of a call whose agent should get the 429 promptly, because it may want to fall back."""
BLOCKED_SECONDS: Final = 40.0
"""While no throttled call gets through, the longest hold of a call, including the client's own retries."""
STUCK_SECONDS: Final = 1.5
"""A limit counts as an overload, which keeps new runs in the queue, only if it has held a call for this long."""
OVERLOAD_SHARE: Final = 0.25
"""An overload must also refuse this share of new calls. Less happens by chance, or to a prompt that is too large."""
CURRENT_SECONDS: Final = 15.0
"""For this long, a recovery or a failure describes the present state of a provider."""
_KNOWN_SECONDS: Final = 600.0
"""For this long, a success shows that a kind of call can work, and a 429 that it has a limit."""
_SMOOTHING: Final = 0.1
"""The weight of each new call in `CallHistory.refused_share`, which thus reflects about the last ten calls."""
_BLOCK_SECONDS: Final = 2.0
"""A kind is blocked after this long with nothing but 429."""
_DISTRUST_FACTOR: Final = 10.0
"""The seconds of distrust for each further second of a block.

The distrust grows gradually, because short blocks happen by chance if other pods take the quota.
"""
_DISTRUST_SECONDS: Final = 60.0
"""The longest time after a block in which the gate suspects that refused calls count against the limit."""
_MAX_KINDS: Final = 256
"""The most kinds that are remembered. Each user can be a kind, so the table needs a bound."""
_TENANT_OR_TIER: Final = re.compile(rb'"(?:user|user_id|safety_identifier|service_tier)"\s*:\s*"([^"]{0,256})')
"""The members of a request body by which a provider may choose the limit."""


@dataclass(slots=True)
class CallHistory:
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
        return self.recovers(now) or (self.has_resumed and now - self.blocked_at > _DISTRUST_SECONDS)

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
        if not failures:
            self.refused_share -= _SMOOTHING * self.refused_share

    def throttled(self, now: float, failures: int) -> None:
        """Record a 429 for a call that was throttled `failures` times before."""
        self.throttled_at = now
        self.refused_since = min(self.refused_since, now)
        # For example, after 5 s with nothing but 429, the block has lasted 3 s, and the distrust lasts another 30 s.
        blocked_seconds = now - self.refused_since - _BLOCK_SECONDS
        if blocked_seconds >= 0:
            distrust_seconds = min(_DISTRUST_FACTOR * blocked_seconds, _DISTRUST_SECONDS)
            self.blocked_at = now
            self.distrusted_until = max(self.distrusted_until, now + distrust_seconds)
        if not failures:
            self.refused_share += _SMOOTHING * (1 - self.refused_share)


class RateLimits:
    """The rate limits of all providers.

    A limit is *partial* if another kind of calls succeeds without being throttled. The gate then holds no
    throttled call, because held calls would take the workers from runs that the limit does not concern.
    """

    def __init__(self) -> None:
        self._kinds: LRUCache[Hashable, CallHistory] = LRUCache(_MAX_KINDS)

    def kind(self, provider: str, target: Target, headers: Mapping[str, str], body: bytes | bytearray) -> CallHistory:
        """Return the history of a call's kind. Any header may name a tenant, unless it differs for each request."""
        stable_headers = frozenset(header for header in headers.items() if not PER_REQUEST_HEADER.fullmatch(header[0]))
        tenant_and_tier = _TENANT_OR_TIER.findall(body)
        key = (provider, target, hash((stable_headers, *tenant_and_tier)))
        empty = CallHistory(calls_model=target.operation is not Operation.OTHER, is_flex=b"flex" in tenant_and_tier)
        return self._kinds.setdefault(key, empty)

    def deadlines(
        self, kind: CallHistory, now: float, arrived_at: float, *, earlier_seconds: float | None, runs_queue: bool
    ) -> Iterator[Deadline]:
        """Yield each reason for which the hold of a throttled request ends, with its time. The earliest applies.

        Args:
            kind: The kind of the call.
            now: The current time.
            arrived_at: When the request arrived.
            earlier_seconds: How long before its arrival the call was first throttled, if the client has repeated it.
                It is 0 if the client does not retry, and minus infinity if the client has stated how long it waits.
                It is None for the first attempt of a client that may retry or fall back.
            runs_queue: Whether runs are waiting for a worker.
        """
        if kind.is_flex:
            yield Deadline(now, HoldEnd.FLEX_TIER)
        if self._is_partial(now):
            yield Deadline(now, HoldEnd.PARTIAL_LIMIT)
        if earlier_seconds is None:
            yield Deadline(arrived_at + PROMPT_SECONDS, HoldEnd.FIRST_ATTEMPT)
        # Throttled calls get through in the end, so the remaining rules do not shorten the hold.
        if kind.recovers(now):
            return
        # A held call keeps its run's worker. The queued runs could use that worker, because they may have another API
        # key, which is not throttled.
        if runs_queue:
            yield Deadline(now, HoldEnd.LIMIT_BLOCKS_QUEUE)
        if earlier_seconds is not None:
            # A kind that has had no success for a long time gets only a short hold. But a new or idle pod has seen no
            # success either, so this applies only after `BLOCKED_SECONDS` of nothing but 429.
            never_works = now - kind.worked_at > _KNOWN_SECONDS and now - kind.refused_since > BLOCKED_SECONDS
            client_asked_for_hold = earlier_seconds < 0
            is_futile = never_works and not client_asked_for_hold
            hold_seconds = PROMPT_SECONDS if is_futile else BLOCKED_SECONDS - earlier_seconds
            yield Deadline(arrived_at + hold_seconds, HoldEnd.LIMIT_NOT_PASSING)

    def _is_partial(self, now: float) -> bool:
        """Return whether any kind of model call has recently succeeded, and has not recently been throttled."""
        since = now - _KNOWN_SECONDS
        return any(kind.calls_model and kind.throttled_at < since < kind.worked_at for kind in self._kinds.values())
