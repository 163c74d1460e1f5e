"""What status 429 means for a call and for new runs. Pure: the caller supplies the clock.

A run that dies halfway has paid for its calls, so under a rate limit, started runs go first: their calls are held and
sent again, and new runs wait.

Invariant: a *partial* limit passes through, as if the gate were not there. A limit is partial if calls of another kind
succeed without being throttled, or if new calls succeed while no throttled call does.
"""

from __future__ import annotations

import math
import re
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple, Self

from agentscaler.gate.egress.headers import PER_REQUEST_HEADER
from agentscaler_runtime.target import Operation, Target

PROMPT_SECONDS: Final = 2.0
"""The longest hold of a call whose client may want to fall back."""
BLOCKED_SECONDS, BLOCKED_ATTEMPTS = 40.0, 8
"""While no call gets through, the longest hold of a repeated call, and its most attempts including the client's own.
A client that repeats a call prefers to wait, but it may still fall back after its retries."""
_FIRST_PAUSE_SECONDS, _LIMITED_PAUSE_SECONDS, _BLOCKED_PAUSE_SECONDS = 0.5, 1.0, 8.0
STUCK_ATTEMPTS: Final = 3
"""Throttled attempts of one call from which new runs wait. Fewer happen by chance, and SDKs survive them."""
_CURRENT_SECONDS, _RECENT_SECONDS, _KNOWN_SECONDS = 15.0, 60.0, 600.0
_MAX_KINDS, _MAX_CALLS = 256, 2_000
_TENANT_OR_TIER: Final = re.compile(rb'"(?:user|user_id|safety_identifier|service_tier)"\s*:\s*"([^"]{0,256})')


class Patience(Enum):
    """What is known about a client's wish to wait."""

    UNKNOWN = auto()
    REPEATED = auto()
    """It has sent the call again after a 429."""
    STATED = auto()
    """It has said how long the call may be held."""


class Kind(NamedTuple):
    """Everything by which a provider may tell calls apart, other than the prompt.

    OpenAI's flex tier asks its clients to fall back to the standard tier, so its calls are never held.
    """

    provider: str
    target: Target
    rest: int
    is_flex: bool

    @classmethod
    def of(cls, provider: str, target: Target, headers: Mapping[str, str], body: bytes | bytearray) -> Self:
        """Classify a call. Any header may name a tenant."""
        named = frozenset(each for each in headers.items() if not PER_REQUEST_HEADER.fullmatch(each[0]))
        members = _TENANT_OR_TIER.findall(body)
        return cls(provider, target, hash((named, *members)), b"flex" in members)


@dataclass(slots=True)
class _Record:
    """The history of one kind of calls.

    Attributes:
        worked_at: When the latest successful call was sent.
        throttled_at: Time of the latest 429.
        throttled_since: Time of the first 429 since `recovered_at`.
        recovered_at: When a throttled call last succeeded.
        stuck: The number of held calls with `STUCK_ATTEMPTS`.
    """

    worked_at: float = -math.inf
    throttled_at: float = -math.inf
    throttled_since: float = math.inf
    recovered_at: float = -math.inf
    stuck: int = 0


class Throttle:
    """The rate limits of all providers. `runs_queue` returns whether runs are waiting for a worker."""

    def __init__(self, runs_queue: Callable[[], bool], clock: Callable[[], float] = time.monotonic) -> None:
        self._runs_queue = runs_queue
        self._clock = clock
        self._kinds: OrderedDict[Kind, _Record] = OrderedDict()
        self._attempts: dict[Hashable, int] = {}
        """The throttled attempts of each call, including those that its client has repeated."""
        self._stuck = 0

    def succeeded(self, kind: Kind, call: Callable[[], Hashable], sent_at: float) -> None:
        """Record a successful attempt. `call` returns the identity of the call, which is costly to compute."""
        record, now = self._record(kind), self._clock()
        record.worked_at = max(record.worked_at, sent_at)
        if now - record.throttled_at < _KNOWN_SECONDS and self._attempts.pop(call(), 0):
            record.recovered_at, record.throttled_since = now, math.inf

    def throttled(self, kind: Kind, call: Hashable) -> int:
        """Record a 429, and return how often the call has got one."""
        record, now = self._record(kind), self._clock()
        record.throttled_since = (
            min(record.throttled_since, now) if now - record.throttled_at < _RECENT_SECONDS else now
        )
        record.throttled_at = now
        attempts = self._attempts[call] = self._attempts.pop(call, 0) + 1
        if len(self._attempts) > _MAX_CALLS:
            del self._attempts[next(iter(self._attempts))]
        return attempts

    def hold_seconds(self, kind: Kind, attempts: int, patience: Patience) -> float:
        """Return for how long the client's current request may be held, after this many throttled attempts."""
        record = self._record(kind)
        if kind.is_flex or self._is_partial(record):
            # New runs keep starting, so held calls would pile up until their clients give up.
            return 0.0
        if self._recovers(record):
            return PROMPT_SECONDS if patience is Patience.UNKNOWN else math.inf
        if self._runs_queue():  # they may use a key that the gate has not seen, and a held call keeps a worker
            return 0.0
        if patience is Patience.STATED:
            return math.inf
        if attempts > BLOCKED_ATTEMPTS:
            return 0.0
        has_worked = self._clock() - record.worked_at < _KNOWN_SECONDS
        return BLOCKED_SECONDS if patience is Patience.REPEATED and has_worked else PROMPT_SECONDS

    def pause_seconds(self, kind: Kind, attempts: int) -> float:
        """Return the shortest pause before the next attempt. It keeps doubling only while no call gets through."""
        longest = _LIMITED_PAUSE_SECONDS if self._recovers(self._record(kind)) else _BLOCKED_PAUSE_SECONDS
        return min(_FIRST_PAUSE_SECONDS * 2.0 ** min(attempts - 1, BLOCKED_ATTEMPTS), longest)

    @contextmanager
    def holding(self, kind: Kind, attempts: int) -> Iterator[None]:
        """Track a call that waits for its next attempt."""
        record, stuck = self._record(kind), attempts >= STUCK_ATTEMPTS
        record.stuck += stuck
        self._stuck += stuck
        try:
            yield
        finally:
            record.stuck -= stuck
            self._stuck -= stuck

    def holds_runs(self) -> bool:
        """Return whether new runs should wait, because they would only take quota from the started ones."""
        return self._stuck > 0 and any(
            each.stuck and self._recovers(each) and not self._is_partial(each) for each in self._kinds.values()
        )

    def _is_partial(self, record: _Record) -> bool:
        now = self._clock()
        if record.worked_at > max(record.throttled_since, now - _CURRENT_SECONDS) and not self._recovers(record):
            return True
        return any(
            each.throttled_at < now - _KNOWN_SECONDS < each.worked_at and kind.target.operation is not Operation.OTHER
            for kind, each in self._kinds.items()
        )

    def _recovers(self, record: _Record) -> bool:
        return self._clock() - record.recovered_at < _CURRENT_SECONDS

    def _record(self, kind: Kind) -> _Record:
        if (record := self._kinds.get(kind)) is None:
            record = self._kinds[kind] = _Record()
            if len(self._kinds) > _MAX_KINDS:
                self._kinds.popitem(last=False)
        self._kinds.move_to_end(kind)
        return record
