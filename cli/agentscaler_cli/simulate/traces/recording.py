"""A recorded load, and the requests that a seed draws from it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from math import isfinite

import numpy as np
from numpy.typing import NDArray

from agentscaler.files import limits
from agentscaler_cli.simulate.traces import arrivals
from agentscaler_cli.simulate.traces.table import Floats, TraceError

SESSION_DAY_SECONDS = 86_400.0  # Sessions without a common clock start at random times within this period.

Ints = NDArray[np.int64]


@dataclass(frozen=True, slots=True, eq=False)
class Blocks:
    """The prompt blocks of requests: request i has the ranges `offsets[i]:offsets[i + 1]`, each first to last id."""

    offsets: Ints
    first: Ints
    last: Ints

    def of(self, index: int) -> Ints:
        """Return the block ids of one request, in order."""
        ranges = range(int(self.offsets[index]), int(self.offsets[index + 1]))
        return np.concatenate([np.arange(self.first[r], self.last[r] + 1) for r in ranges] or [np.empty(0, np.int64)])

    def take(self, indices: Ints) -> Blocks:
        """Select the blocks of these requests, in this order."""
        sizes = np.diff(self.offsets)[indices]
        offsets = np.concatenate([[0], np.cumsum(sizes)]).astype(np.int64)
        rows = np.repeat(self.offsets[indices] - offsets[:-1], sizes) + np.arange(offsets[-1])
        return Blocks(offsets, self.first[rows], self.last[rows])


@dataclass(frozen=True, slots=True, eq=False)
class Trace:
    """Requests in order of arrival. Each array has one entry per request, or is None.

    Attributes:
        name: the file's stem, plus the rate column if the file has several.
        arrivals_seconds: sorted, from 0 up to `duration_seconds`.
        duration_seconds: the length of the recording.
        service_seconds: how long each request uses a worker, if that was recorded.
        input_tokens: tokens of the prompt, including a repeated prefix.
        cached_tokens: prompt tokens that repeat a prefix if the session stays on its replica.
        output_tokens: tokens of the response.
        session: the session of each request.
        blocks: prompt blocks, for a block cache.
        steps: recorded pairs of a tool wait and a call time, in seconds. They belong to no particular request.
    """

    name: str
    arrivals_seconds: Floats
    duration_seconds: float
    service_seconds: Floats | None = None
    input_tokens: Floats | None = None
    cached_tokens: Floats | None = None
    output_tokens: Floats | None = None
    session: Ints | None = None
    blocks: Blocks | None = None
    steps: Floats | None = None

    def __len__(self) -> int:
        return len(self.arrivals_seconds)

    def take(self, indices: Ints) -> Trace:
        """Select the requests with these indices, in this order."""
        return replace(
            self,
            arrivals_seconds=self.arrivals_seconds[indices],
            service_seconds=_maybe(self.service_seconds, indices),
            input_tokens=_maybe(self.input_tokens, indices),
            cached_tokens=_maybe(self.cached_tokens, indices),
            output_tokens=_maybe(self.output_tokens, indices),
            session=None if self.session is None else self.session[indices],
            blocks=None if self.blocks is None else self.blocks.take(indices),
        )

    def first(self, seconds: float) -> Trace:
        """Return the beginning of the trace."""
        if seconds >= self.duration_seconds:
            return self
        until = int(np.searchsorted(self.arrivals_seconds, seconds))
        return replace(self.take(np.arange(until)), duration_seconds=seconds)


@dataclass(frozen=True, slots=True, eq=False)
class Rates:
    """A recording of rates: `values` are requests per second, or requests per step if `counted`."""

    name: str
    step_seconds: float
    values: Floats
    counted: bool
    cvs: Floats | None = None
    service_seconds: Floats | None = None
    """The duration of the requests in each step, if the file has it."""

    @property
    def expected_requests(self) -> float:
        """The expected number of requests in the recording."""
        return float(self.values.sum()) * (1.0 if self.counted else self.step_seconds)


@dataclass(frozen=True, slots=True, eq=False)
class Recording:
    """A valid trace file. Each seed draws its own trace from it."""

    file: str
    names: tuple[str, ...]
    rates: tuple[Rates, ...] = ()
    requests: Trace | None = None
    jitter_seconds: float = 0.0
    sessions_drawn: bool = False
    reading: str = ""
    """Sentences that tell the user how the file was interpreted."""

    def summary(self) -> str:
        """Say how the file was interpreted, and how much load it contains before scaling."""
        if self.requests is not None:
            counts, seconds = f"{len(self.requests):,}", self.requests.duration_seconds
            timed = self.requests.service_seconds is not None or (
                self.requests.input_tokens is not None and self.requests.output_tokens is not None
            )
        else:
            first = self.rates[0]
            counts = " and ".join(f"{rates.expected_requests:,.0f}" for rates in self.rates)
            seconds, timed = first.step_seconds * len(first.values), first.service_seconds is not None
        drawn = "" if timed else "Durations are drawn from typical model calls."
        return " ".join(filter(None, (f"{self.file}: {counts} requests in {seconds:,.0f} s.", self.reading, drawn)))

    def trace(self, *, seed: int, scale: float = 1.0, column: str | None = None) -> Trace:
        """Draw the requests for this seed.

        Args:
            seed: the same seed gives the same requests.
            scale: 0.5 keeps half of the requests (whole sessions if the file has them), and 2 doubles them.
            column: the rate column; required if the file has several.

        Raises:
            TraceError: the scale leaves no requests or too many, or the column does not exist.
        """
        if not (isfinite(scale) and scale > 0.0):
            raise TraceError(self.file, None, f"scale {scale:g} leaves no requests", "use a finite --scale above 0")
        rng = np.random.default_rng([seed, 0x7ACE])
        if self.requests is not None:
            if column is not None:
                raise TraceError(
                    self.file, 1, f"{column} is not a rate column", "omit the column for a file of requests"
                )
            self._not_too_many(len(self.requests) * scale)
            trace = self._requests(self.requests, scale, rng)
        else:
            trace = self._rates(self._column(column), scale, rng)
        if len(trace) == 0:
            raise TraceError(self.file, None, f"scale {scale:g} leaves zero requests", "raise --scale, or add load")
        return trace

    def traces(self, *, seed: int, scale: float = 1.0) -> Iterator[Trace]:
        """Draw one trace per rate column, or the single trace of a file of requests."""
        for rates in self.rates:
            yield self.trace(seed=seed, scale=scale, column=rates.name)
        if self.requests is not None:
            yield self.trace(seed=seed, scale=scale)

    def _column(self, column: str | None) -> Rates:
        if column is None and len(self.rates) == 1:
            return self.rates[0]
        for rates in self.rates:
            if rates.name == column:
                return rates
        have = ", ".join(rates.name for rates in self.rates)
        problem = "the file has several rate columns" if column is None else f"there is no rate column {column}"
        raise TraceError(self.file, 1, problem, f"choose one of {have}")

    def _rates(self, rates: Rates, scale: float, rng: np.random.Generator) -> Trace:
        self._not_too_many(rates.expected_requests * scale)
        step = rates.step_seconds
        if rates.cvs is not None:
            times = arrivals.gamma(rates.values * scale, rates.cvs, step, rng)
        elif rates.counted:
            times = arrivals.spread(arrivals.scaled_counts(rates.values, scale, rng), step, rng)
        else:
            times = arrivals.poisson(rates.values * scale, step, rng)
        name = self.names[self.rates.index(rates)]
        steps = np.minimum((times / step).astype(np.int64), len(rates.values) - 1)
        return Trace(name, times, step * len(rates.values), service_seconds=_maybe(rates.service_seconds, steps))

    def _requests(self, trace: Trace, scale: float, rng: np.random.Generator) -> Trace:
        if self.sessions_drawn and trace.session is not None:
            trace = _start_sessions(trace, rng)
        if scale != 1.0:
            trace = trace.take(arrivals.thinned(len(trace), scale, rng, trace.session))
        if self.jitter_seconds > 0.0:
            moved = trace.arrivals_seconds + self.jitter_seconds * rng.random(len(trace))
            trace = replace(
                trace, arrivals_seconds=moved, duration_seconds=trace.duration_seconds + self.jitter_seconds
            )
        return trace.take(np.argsort(trace.arrivals_seconds, kind="stable"))

    def _not_too_many(self, requests: float) -> None:
        if requests > limits.MAX_REQUESTS:
            problem = f"{requests:.3g} requests exceed the limit of {limits.MAX_REQUESTS:,}"
            remedy = f"multiply --scale by {limits.MAX_REQUESTS / requests:.2g} or less"
            raise TraceError(self.file, None, problem, remedy)


def _start_sessions(trace: Trace, rng: np.random.Generator) -> Trace:
    """Start sessions at random times of day. Requests after midnight wrap around, so that the load stays even."""
    assert trace.session is not None
    _, member = np.unique(trace.session, return_inverse=True)
    starts = SESSION_DAY_SECONDS * rng.random(int(member.max()) + 1)
    moved = np.mod(starts[member] + trace.arrivals_seconds, SESSION_DAY_SECONDS)
    return replace(trace, arrivals_seconds=moved)


def _maybe(values: Floats | None, indices: Ints) -> Floats | None:
    return None if values is None else values[indices]
