"""What status 429 means for a call and for new runs. Pure: the caller supplies the clock.

A run that dies halfway has paid for its calls, so under a rate limit, started runs go first: their calls are held and
sent again, and new runs wait.

Invariant: runs wait only for a limit that concerns all calls. A limit is *partial* if calls of another kind succeed
without being throttled, or if new calls succeed while no throttled call ever does.
"""

from __future__ import annotations

import math
import re
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from agentscaler.gate.egress.headers import PER_REQUEST_HEADER
from agentscaler_runtime.target import Operation, Target

PROMPT_SECONDS: Final = 2.0
"""The longest hold of a call whose client may want to fall back. A client that repeats the call wants to wait."""
STUCK_ATTEMPTS: Final = 3
"""Throttled attempts of one call from which new runs wait. Fewer happen by chance, and SDKs survive them."""
_CURRENT_SECONDS, _RECENT_SECONDS, _KNOWN_SECONDS = 15.0, 60.0, 600.0
_MAX_KINDS, _MAX_CALLS = 256, 2_000
_OF_MODELS: Final = (Operation.GENERATION, Operation.EMBEDDING)
_TENANT_OR_TIER: Final = re.compile(rb'"(?:user|user_id|safety_identifier|service_tier)"\s*:\s*"([^"]{0,256})')


class Kind(NamedTuple):
    """Everything by which a provider may tell calls apart, other than the prompt."""

    provider: str
    target: Target
    rest: int

    @classmethod
    def of(cls, provider: str, target: Target, headers: Mapping[str, str], body: bytes | bytearray) -> Self:
        """Classify a call. Any header may name a tenant."""
        named = frozenset(each for each in headers.items() if not PER_REQUEST_HEADER.fullmatch(each[0]))
        return cls(provider, target, hash((named, *_TENANT_OR_TIER.findall(body))))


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

    def hold_seconds(self, kind: Kind, *, patient: bool) -> float:
        """Return for how long a throttled call may be held in all. `patient` says that its client wants to wait."""
        record = self._record(kind)
        if self._is_partial(record, (kind.target.operation,)):
            # A held call keeps its run's worker, which must not delay the runs that the limit does not concern.
            return math.inf if patient and self._recovers(record) and not self._runs_queue() else 0.0
        return math.inf if patient and self._has_worked(record) else PROMPT_SECONDS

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
            each.stuck and self._has_worked(each) and not self._is_partial(each, _OF_MODELS)
            for each in self._kinds.values()
        )

    def _is_partial(self, record: _Record, operations: tuple[Operation, ...]) -> bool:
        now = self._clock()
        if record.worked_at > max(record.throttled_since, now - _CURRENT_SECONDS) and not self._recovers(record):
            return True
        return any(
            each.throttled_at < now - _RECENT_SECONDS < each.worked_at and kind.target.operation in operations
            for kind, each in self._kinds.items()
        )

    def _recovers(self, record: _Record) -> bool:
        return self._clock() - record.recovered_at < _CURRENT_SECONDS

    def _has_worked(self, record: _Record) -> bool:
        return self._clock() - record.worked_at < _KNOWN_SECONDS

    def _record(self, kind: Kind) -> _Record:
        if (record := self._kinds.get(kind)) is None:
            record = self._kinds[kind] = _Record()
            if len(self._kinds) > _MAX_KINDS:
                self._kinds.popitem(last=False)
        self._kinds.move_to_end(kind)
        return record
