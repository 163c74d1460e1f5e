"""Records the jobs of this pod's agent, which are work that continues after its response. No I/O.

A job has two durations. It counts as *load* only for a short time after its last sign, because most jobs end without
any sign. A drain waits for it until the gate has seen its end, because a guess must not cut it (see `outlook.py`).

Example: the agent accepts the job `a17` at 0 s, and nobody polls it. It is load until 60 s. A drain that begins at
100 s waits until 600 s, or until a poll reports that the job has ended.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from agentscaler_gate.protocols.answers import LONGEST_SILENCE_SECONDS
from agentscaler_gate.work.outlook import WEAK_SIGN_SECONDS, Outlook

ASSUMED_LOAD_SECONDS: Final = 60.0
"""How long work counts as load when the gate cannot see its end."""
QUIET_SECONDS: Final = 15.0
"""How long work counts as load after its last event, message or provider call. It bridges short pauses."""
_MAX_JOBS: Final = 1_000
"""The most jobs that are tracked, which bounds the memory. Beyond it, the gate forgets the oldest."""


@dataclass(slots=True)
class _Job:
    load_until: float
    unseen_until: float = -math.inf
    ids: frozenset[str] = frozenset()
    """The IDs by which a URL can name the job."""


class Jobs:
    """The jobs whose end the gate has not seen.

    Args:
        clock: A monotonic clock, in seconds.
        longest_seconds: The duration of the longest job, if the user has stated it.
    """

    def __init__(self, clock: Callable[[], float], longest_seconds: float | None = None) -> None:
        self._clock = clock
        self._longest_seconds = longest_seconds
        self._jobs: dict[Hashable, _Job] = {}
        """The jobs by their keys, with the most recently seen one last."""
        self._keys: dict[str, set[Hashable]] = {}
        """The keys of the jobs that have each ID. An ID that several jobs share, such as a user's, names none."""
        self._result_due_until = -math.inf

    def load_ends(self) -> Iterator[float]:
        """Yield the time until which each job counts as load."""
        return (job.load_until for job in self._jobs.values())

    def outlooks(self) -> Iterator[Outlook]:
        """Yield what a drain waits for."""
        yield Outlook(self._result_due_until)
        is_stated = self._longest_seconds is not None
        for job in self._jobs.values():
            yield Outlook(job.load_until, job.unseen_until, job.unseen_until if is_stated else -math.inf)

    def accepted(self, key: Hashable, ids: Iterable[str] = (), load_seconds: float = ASSUMED_LOAD_SECONDS) -> None:
        """Record a job that the agent has begun."""
        now = self._clock()
        unseen_seconds = self._longest_seconds or LONGEST_SILENCE_SECONDS
        self._add(key, _Job(now + min(load_seconds, unseen_seconds), now + unseen_seconds, frozenset(ids)))

    def suspected(self, ids: Iterable[str]) -> None:
        """Record a receipt that may stand for any created record. A poll or a provider call makes it a job."""
        self._add(object(), _Job(-math.inf, self._clock() + WEAK_SIGN_SECONDS, frozenset(ids)))

    def assume(self, key: Hashable, seconds: float) -> None:
        """Record work for which no client waits, or that something else soon stands for. It only expires."""
        self._add(key, _Job(self._clock() + seconds))

    def still_running(self, key: Hashable) -> None:
        """Extend a job that the agent reports as unfinished, but only if this pod has accepted it.

        Agents that share a database also report the jobs of other pods, and a drain of this pod need not wait for
        those.
        """
        if (job := self._jobs.get(key)) is not None:
            job.load_until = self._clock() + ASSUMED_LOAD_SECONDS
            self._renew(job)
            self._add(key, job)

    def called_provider(self, *, shows_job: bool) -> None:
        """Record a provider call that belongs to no request. With `shows_job`, it can be a job that has no ID."""
        now = self._clock()
        if (job := next((each for each in reversed(self._jobs.values()) if now < each.unseen_until), None)) is not None:
            self._renew(job)
        elif shows_job and not any(now < outlook.active_until for outlook in self.outlooks()):
            self._add(object(), _Job(-math.inf, now + (self._longest_seconds or LONGEST_SILENCE_SECONDS)))

    def finished(self, key: Hashable, *, result_follows: bool = False) -> None:
        """Record the end of a job. With `result_follows`, its client may need another request for the result."""
        if (job := self._jobs.pop(key, None)) is None:
            return
        for job_id in job.ids:
            self._keys[job_id].remove(key)
            if not self._keys[job_id]:
                del self._keys[job_id]
        if result_follows:
            self._result_due_until = self._clock() + QUIET_SECONDS

    @property
    def has_ids(self) -> bool:
        """Whether a URL can name any job."""
        return bool(self._keys)

    def named_by(self, ids: Iterable[str]) -> Hashable | None:
        """Return the key of the one job that has one of these IDs."""
        for job_id in ids:
            if len(keys := self._keys.get(job_id, ())) == 1:
                return next(iter(keys))
        return None

    def _renew(self, job: _Job) -> None:
        if self._longest_seconds is None:  # a stated duration counts from the start of the job
            job.unseen_until = self._clock() + LONGEST_SILENCE_SECONDS

    def _add(self, key: Hashable, job: _Job) -> None:
        self.finished(key)  # so that the job becomes the last entry
        self._jobs[key] = job
        for job_id in job.ids:
            self._keys.setdefault(job_id, set()).add(key)
        if len(self._jobs) > _MAX_JOBS:
            self.finished(next(iter(self._jobs)))
