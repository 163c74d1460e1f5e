"""Memory measurement, and the admission check that delays runs when memory is low."""

import ctypes
import gc
import math
import os
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

_UNLIMITED_BYTES = 2**60  # cgroup v1 writes "no limit" as a number near 2**63
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_RAMP_SECONDS = 0.2
_RECOVERY_SECONDS = 5.0
_FADE_SECONDS = 15.0
_ENOUGH_SAMPLES = 20.0
_LEAST_VARIANCE = 0.25
_FORGET_SECONDS = 30.0
_SPREADS = 2.0
# A full pod admits runs many times a minute, so an excess that is merely unlikely at one admission soon happens.
_PEAK_SPREADS = 4.0
_PEAK_RUNS = 1.25
_RECENT_SECONDS = 3.0
_PRIOR_CHANGES = 3.0  # weight of the regression's slope, in recent starts or ends of a run


@dataclass(frozen=True)
class MemoryBudget:
    """A memory limit and a function that measures the usage that counts against it.

    Attributes:
        limit_bytes: The limit set by the cgroup or the user.
        used_bytes: Returns the current usage, or None if it cannot be measured.
    """

    limit_bytes: int
    used_bytes: Callable[[], int | None]


def resident_bytes(pid: int | str = "self") -> int | None:
    """Return the resident memory of a process (by default this one) in bytes, or None if /proc is unavailable."""
    try:
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * _PAGE_BYTES
    except OSError:
        return None


def cgroup_budget(
    root: Path = Path("/sys/fs/cgroup"), membership: Path = Path("/proc/self/cgroup")
) -> MemoryBudget | None:
    """Return the container's memory budget from cgroup v2 or v1.

    Usage is the working set, which excludes the page cache that the kernel can reclaim.

    Args:
        root: Mount point of the cgroup file system.
        membership: The file that lists this process's cgroups.

    Returns:
        The budget, or None if there is no limit or it cannot be read.
    """
    try:
        lines = membership.read_text().splitlines()
    except OSError:
        return None
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            names = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file")
            mount = root / "memory"
        elif not controllers:
            names = ("memory.max", "memory.current", "inactive_file")
            mount = root
        else:
            continue
        # In a container, the process's cgroup is mounted as the root, whatever path the list gives.
        for directory in (mount / path.lstrip("/"), mount):
            budget = _budget_of(directory, *names)
            if budget is not None:
                return budget
    return None


def _budget_of(directory: Path, limit_name: str, usage_name: str, inactive_name: str) -> MemoryBudget | None:
    limit_bytes = _read_number(directory / limit_name)
    if limit_bytes is None or limit_bytes >= _UNLIMITED_BYTES:
        return None

    def used_bytes() -> int | None:
        usage = _read_number(directory / usage_name)
        if usage is None:
            return None
        try:
            stat = dict(line.split() for line in (directory / "memory.stat").read_text().splitlines())
        except (OSError, ValueError):
            stat = {}
        return max(0, usage - int(stat.get(inactive_name, 0)))

    return MemoryBudget(limit_bytes, used_bytes)


def _read_number(path: Path) -> int | None:
    try:
        return int(path.read_text())
    except (OSError, ValueError):  # v2 writes "max" for no limit
        return None


def give_back() -> None:
    """Return unused memory to the kernel. This can be slow if there are many objects."""
    gc.collect()  # an idle process allocates too little to trigger the cycle collector
    with suppress(AttributeError, OSError, TypeError):  # only glibc has malloc_trim, and other libraries need it less
        ctypes.CDLL(None).malloc_trim(0)


class RunMemoryEstimate:
    """Estimates the memory per run by linear regression over recent measurements, with exponential decay.

    The regression needs about half a minute to follow runs that have suddenly grown. Until then, the changes between
    consecutive measurements show the new size.

    Args:
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._at = 0.0
        self._n = self._x = self._y = self._xx = self._xy = self._yy = 0.0
        self._per_run = self._above = 0.0
        self._last: tuple[int, int] | None = None
        self._changes_xx = self._changes_xy = 0.0

    def observe(self, running: int, used_bytes: int) -> None:
        """Add one measurement of the runs in flight and the memory in use."""
        now = self._clock()
        elapsed = now - self._at
        fade = math.exp(-elapsed / _FADE_SECONDS)
        self._at = now
        self._observe_change(running, used_bytes, elapsed)
        self._n = self._n * fade + 1
        self._x = self._x * fade + running
        self._y = self._y * fade + used_bytes
        self._xx = self._xx * fade + running * running
        self._xy = self._xy * fade + running * used_bytes
        self._yy = self._yy * fade + used_bytes * used_bytes
        if self._n < _ENOUGH_SAMPLES:
            return
        mean_running, mean_bytes = self._x / self._n, self._y / self._n
        variance = self._xx / self._n - mean_running**2
        if variance >= _LEAST_VARIANCE:
            self._per_run = max(0.0, (self._xy / self._n - mean_running * mean_bytes) / variance)
        else:  # constant concurrency gives no slope, so let the last estimate decay slowly
            self._per_run *= 0.5 ** (elapsed / _FORGET_SECONDS)
        self._above = max(0.0, used_bytes - self._line(running))

    def _observe_change(self, running: int, used_bytes: int, elapsed: float) -> None:
        last_running, last_bytes = self._last or (running, used_bytes)
        fade, started = math.exp(-elapsed / _RECENT_SECONDS), running - last_running
        self._changes_xx = self._changes_xx * fade + started * started
        self._changes_xy = self._changes_xy * fade + started * (used_bytes - last_bytes)
        self._last = running, used_bytes

    def _run_bytes(self) -> float:
        """Return the slope of the regression, or more if recent runs were larger."""
        recent = (self._changes_xy + _PRIOR_CHANGES * self._per_run) / (self._changes_xx + _PRIOR_CHANGES)
        return max(self._per_run, recent)

    def _line(self, running: int) -> float:
        return self._y / self._n + self._per_run * (running - self._x / self._n)

    def expected_bytes(self, running: int, used_bytes: int) -> float:
        """Return the expected usage once the `running` runs and one more have allocated their memory.

        Without an estimate (too few measurements, or all at the same concurrency), this is `used_bytes`.
        """
        if self._n < _ENOUGH_SAMPLES:
            return used_bytes
        # The last residual is not caused by runs, so runs that started since then add to it.
        started = max(running - self._last[0], 0) if self._last else 0
        measured = self._line(running - started) + self._above
        return max(used_bytes, measured + started * self._run_bytes()) + self._run_bytes()

    def unlikely_bytes(self, running: int) -> float:
        """Return an upper estimate of the usage with one more run: the regression plus two standard deviations.

        The result is 0 if there are too few measurements.
        """
        if self._n < _ENOUGH_SAMPLES:
            return 0.0
        return self._line(running + 1) + _SPREADS * self._deviation()

    def peak_reserve_bytes(self, running: int) -> float:
        """Return the memory to keep free for the peaks that the `running` runs and one more may still reach.

        The reserve is limited to what that many independent runs can cause. A one-time allocation, such as a model
        that is loaded, also raises the standard deviation, but fewer runs would not prevent it.
        """
        if self._n < _ENOUGH_SAMPLES:
            return 0.0
        return min(_PEAK_SPREADS * self._deviation(), _PEAK_RUNS * self._run_bytes() * math.sqrt(running + 1))

    def _deviation(self) -> float:
        mean_running, mean_bytes = self._x / self._n, self._y / self._n
        explained = self._per_run**2 * (self._xx / self._n - mean_running**2)
        return math.sqrt(max(0.0, self._yy / self._n - mean_bytes**2 - explained))


class MemoryGate:
    """Admits a run only if it will not take memory use above the high-water mark.

    A run allocates memory only after it starts, so the check includes the expected growth of the runs in flight. If
    usage varies widely, the peaks of those runs must also fit below the limit. After a period above the mark, runs
    start one at a time for a while, because a whole queue would exceed the limit before the next measurement.

    Args:
        budget: The memory limit, or None to admit every run.
        high_water_percent: The high-water mark, in percent of the limit.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self, budget: MemoryBudget | None, high_water_percent: int, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        if not 1 <= high_water_percent <= 100:
            raise ValueError("high_water_percent must be from 1 to 100")
        self._budget = budget
        self._high_water_percent = high_water_percent
        self._clock = clock
        self._estimate = RunMemoryEstimate(clock)
        self._shut_since: float | None = None
        self._recovered_at = -1.0
        self._last_start_at = -1.0

    @property
    def limit_bytes(self) -> int | None:
        """The memory limit, or None if none is known."""
        return None if self._budget is None else self._budget.limit_bytes

    @property
    def shut_since(self) -> float | None:
        """The time since which usage has been above the mark, or None if the last measurement was below it."""
        return self._shut_since

    def measure(self, running: int) -> None:
        """Measure memory use at this concurrency. Call this a few times a second, even with no runs in flight."""
        used = self._used_bytes()
        if used is not None:
            self._estimate.observe(running, used)
            self._note(used)

    def may_start(self, running: int, started_at: float = -math.inf) -> bool:
        """Return whether one more run may start. If so, the caller must start it.

        Below the mark, a single run may always start. Otherwise one outlier could stop all work.

        Args:
            running: Number of runs in flight.
            started_at: When another process last started a run, on the same clock.
        """
        used = self._used_bytes()
        if self._budget is None or used is None:
            return True
        if not self._note(used):
            return False
        now = self._clock()
        if running and not self._has_room(running, used, self._budget.limit_bytes):
            return False
        if now < self._recovered_at and now - max(self._last_start_at, started_at) < _RAMP_SECONDS:
            return False
        self._last_start_at = now
        return True

    def _has_room(self, running: int, used_bytes: int, limit_bytes: int) -> bool:
        estimate = self._estimate
        expected = estimate.expected_bytes(running, used_bytes)
        highest = max(estimate.unlikely_bytes(running), expected + estimate.peak_reserve_bytes(running))
        return expected <= self._mark_bytes() and highest <= limit_bytes

    def _used_bytes(self) -> int | None:
        return None if self._budget is None else self._budget.used_bytes()

    def _mark_bytes(self) -> float:
        assert self._budget is not None
        return self._budget.limit_bytes * self._high_water_percent / 100

    def _note(self, used_bytes: int) -> bool:
        """Record and return whether usage is below the mark."""
        now = self._clock()
        if used_bytes > self._mark_bytes():
            if self._shut_since is None:
                self._shut_since = now
            return False
        if self._shut_since is not None:
            self._shut_since = None
            self._recovered_at = now + _RECOVERY_SECONDS
        return True
