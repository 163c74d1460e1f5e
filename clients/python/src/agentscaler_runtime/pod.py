"""Coordination between the processes of one pod.

A server can have several processes (uvicorn, gunicorn, Celery), each with a runtime, while settings apply to the whole
pod. Each process locks its own entry in a small shared file. The kernel releases the lock when the process exits for
any reason, and the other processes then stop counting it.
"""

import fcntl
import math
import os
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from threading import Lock
from typing import NamedTuple

from prometheus_client.multiprocess import mark_process_dead

_TABLE = "agentscaler-processes"
_FORM = struct.Struct("=qqqddd")
_MOST_PROCESSES = 1024
_ASKED_SECONDS = 0.1  # a process that has not asked for this long is busy or no longer waiting


class _Entry(NamedTuple):
    pid: int = 0
    running: int = 0
    cache_bytes: int = 0
    """The size limit of this process's cache."""
    started_at: float = -math.inf
    """When the process last started a run. All times are on the machine's monotonic clock."""
    arrived_at: float = math.inf
    """When the oldest waiting run of the process arrived."""
    asked_at: float = -math.inf
    """When the process last failed to get a worker for that run."""


class Pod:
    """This process's view of its pod. Workers are shared, and the longest-waiting run gets the next free one.

    Args:
        directory: Directory of the process table. All processes of the pod, and no others, must use the same one.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._file = os.open(directory / _TABLE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
        self._threads = Lock()  # file locks exclude other processes, but not other threads
        self._place = -1
        self._own = _Entry(os.getpid())
        self._seen: tuple[_Entry, ...] = ()
        with self._others() as others:
            taken = {place for place, _ in others}
            self._place = next(place for place in range(len(taken) + 1) if place not in taken)
            self._lock(self._place, fcntl.LOCK_EX)
            self._write(self._own)

    def take_worker(self, arrived_at: float, limit: int, may_start: Callable[..., bool], *, waits: bool) -> bool:
        """Take one of the pod's workers, if one is free and no other run has waited longer.

        Args:
            arrived_at: When the run arrived.
            limit: The worker limit of the pod.
            may_start: Can veto the start. It gets the pod's runs in flight and the time of the last start.
            waits: Whether the run is queued for the next free worker if it gets none now.
        """
        with self._others() as others:
            now = time.monotonic()
            running = self._own.running + sum(each.running for _, each in others)
            started_at = max((each.started_at for _, each in others), default=-math.inf)
            overtakes = any(each.arrived_at < arrived_at and now - each.asked_at < _ASKED_SECONDS for _, each in others)
            if running < limit and not overtakes and may_start(running, started_at):
                self._write(
                    self._own._replace(
                        running=self._own.running + 1, started_at=now, arrived_at=math.inf, asked_at=-math.inf
                    )
                )
                return True
            if waits:
                self._write(self._own._replace(arrived_at=arrived_at, asked_at=now))
            return False

    def give_worker(self) -> None:
        """Release a worker."""
        with self._others():
            self._write(self._own._replace(running=self._own.running - 1))

    def share_of_cache(self, max_bytes: int) -> int:
        """Return this process's share of the pod's cache size. It grows only after other processes have shrunk."""
        with self._others() as others:
            each, rest = divmod(max_bytes, len(others) + 1)
            fair = each + (sum(place < self._place for place, _ in others) < rest)
            free = max_bytes - sum(entry.cache_bytes for _, entry in others)
            share = min(fair, max(free, self._own.cache_bytes))
            self._write(self._own._replace(cache_bytes=share))
            return share

    @property
    def running_elsewhere(self) -> int:
        """The runs in flight in the other processes when the table was last read."""
        return sum(each.running for each in self._seen)

    def has_run_elsewhere(self, older_than_seconds: float) -> bool:
        """Return whether another process is known to have a run of some age, by the table as it was last read."""
        return any(each.running and time.monotonic() - each.started_at >= older_than_seconds for each in self._seen)

    @property
    def pids(self) -> list[int]:
        """The live processes when the table was last read, with this one first."""
        return [each.pid for each in (self._own, *self._seen)]

    @contextmanager
    def _others(self) -> Iterator[list[tuple[int, _Entry]]]:
        """Lock the table and yield the entries of the other live processes with their positions."""
        with self._threads:
            self._lock(-1, fcntl.LOCK_EX)
            try:
                content = os.pread(self._file, _MOST_PROCESSES * _FORM.size, _FORM.size)
                entries = enumerate(map(_Entry._make, _FORM.iter_unpack(content)))
                others = [
                    (at, each) for at, each in entries if at != self._place and each.pid and self._lives(at, each)
                ]
                self._seen = tuple(each for _, each in others)
                yield others
            finally:
                self._lock(-1, fcntl.LOCK_UN)

    def _lives(self, place: int, entry: _Entry) -> bool:
        """Return whether the process of an entry is alive. If it is not, clear its entry and its metrics."""
        try:
            self._lock(place, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            return True
        if not self._is_pid_reused(entry.pid):
            mark_process_dead(entry.pid, str(self._directory))  # type: ignore[no-untyped-call]  # theirs
        os.pwrite(self._file, _FORM.pack(*_Entry()), (place + 1) * _FORM.size)
        self._lock(place, fcntl.LOCK_UN)
        return False

    def _is_pid_reused(self, pid: int) -> bool:
        """Return whether a new process reuses this PID and its metric files, for example after a container restart."""
        with suppress(OSError):
            return str(self._directory) in Path(f"/proc/{pid}/maps").read_text()
        return False

    def _write(self, entry: _Entry) -> None:
        self._own = entry
        os.pwrite(self._file, _FORM.pack(*entry), (self._place + 1) * _FORM.size)

    def _lock(self, place: int, how: int) -> None:
        """Lock the first byte of an entry. Position -1 locks the whole table."""
        fcntl.lockf(self._file, how, 1, (place + 1) * _FORM.size)


@cache
def joined(directory: Path, pid: int) -> Pod:
    """Join the pod on the first call, and return the same `Pod` for the life of the process.

    Args:
        directory: See `Pod`.
        pid: The current PID, so that a forked process joins separately.
    """
    assert pid == os.getpid()
    return Pod(directory)
