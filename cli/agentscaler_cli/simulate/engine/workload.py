"""The random draws of one seed. Every policy gets the same requests, durations, memory, failures and startups."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from functools import cache, partial
from math import ceil, log
from pathlib import Path
from typing import Any
from zlib import crc32

import numpy as np

from agentscaler_cli.simulate.engine.call_sequence import CallSequence, draw_sequence
from agentscaler_cli.simulate.engine.model import Z90, Z95, ServiceModel, StartUp, Variant, _normal
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.traces.recording import Trace
from agentscaler_cli.simulate.traces.trace import agent_call_seconds

DAY_SECONDS = 86_400.0
BLOCK_TOKENS = 512.0
STARTS = 4096
"""Number of startup times that are drawn. The n-th pod start uses the n-th one."""
POOL_MEDIAN_SECONDS, POOL_P95_SECONDS, POOL_P99_SECONDS = 6.1, 28.0, 60.0
"""Quantiles of the measured call durations, used when the trace collection is not available."""


class Draw(IntEnum):
    """The quantities that have a random stream each. The values seed the streams, so a change alters every result."""

    SERVICE_TIME = 1
    PEAK_MEMORY = 2
    PEAK_START = 3
    FAILURE = 4
    CORES = 5
    OUTAGES = 6
    KIND = 7
    START_UP = 8
    PHASE = 9
    KERNEL = 10
    CALL_SEQUENCE = 11


def random_stream(trace_name: str, seed: int, quantity: Draw) -> np.random.Generator:
    """Return the random numbers for one quantity, which do not depend on how many the others use."""
    return np.random.default_rng([seed, crc32(trace_name.encode()), quantity.value])


@dataclass(frozen=True, slots=True, eq=False)
class Outages:
    """When the provider fails, and which share of calls it fails."""

    begin: Floats
    end: Floats
    share: Floats

    def share_at(self, times: Floats) -> Floats:
        """Return the share of failing calls at these times."""
        if len(self.begin) == 0:
            return np.zeros(len(times))
        at = np.searchsorted(self.begin, times, side="right") - 1
        inside = (at >= 0) & (times < self.end[at])
        return np.where(inside, self.share[at], 0.0)


@dataclass(frozen=True, slots=True, eq=False)
class Workload:
    """Requests with all their draws. Arrays have one entry for each request."""

    name: str
    seed: int
    duration_seconds: float
    requests: dict[str, Any]
    """Fields of the kernel's state, by name. Simulations share these arrays and must not change them."""
    outages: Outages
    start_up: Floats
    phase: float
    """Offset of decisions and scrapes against the trace, from 0 to 1."""
    call_sequence: CallSequence = field(default_factory=CallSequence)

    def __len__(self) -> int:
        return len(self.requests["arrival"])

    def busy_seconds(self, model: ServiceModel) -> Floats:
        """Return how long each request uses its worker if it starts on arrival."""
        requests = self.requests
        if len(self.outages.begin) == 0:
            service: Floats = requests["service"]
            return service
        failed = np.where(requests["kind_draw"] < 0.5, model.error_after_seconds, model.hang_after_seconds)
        return np.where(requests["doomed"] == 1, failed, requests["service"])

    def first_replicas(self, model: ServiceModel) -> int:
        """Return the initial number of ready pods: enough for 1.3 times the load of the first five minutes."""
        until = min(model.first_window_seconds, self.duration_seconds)
        early = self.requests["arrival"] < until
        offered = float(self.busy_seconds(model)[early].sum()) / until
        return max(1, ceil(model.first_headroom * offered / model.parallel_runs))


def draw(trace: Trace, variant: Variant, seed: int, calls: Floats | None = None) -> Workload:
    """Draw the workload of a trace for one seed.

    Args:
        trace: the requests. A trace that was drawn from rates already depends on the seed.
        variant: the distributions of memory and startup time, and whether there are outages.
        seed: determines all draws, together with the trace's name. Each quantity has its own random stream.
        calls: durations to sample if the trace has neither durations nor tokens; None: log-normal durations.
    """
    model = variant.model
    count = len(trace)
    stream = partial(random_stream, trace.name, seed)

    arrival = np.ascontiguousarray(trace.arrivals_seconds, dtype=np.float64)
    service = _service(trace, model, stream(Draw.SERVICE_TIME), calls)
    if (slow := variant.slowdown) is not None:
        slowed = (slow.begin_seconds <= arrival) & (arrival < slow.end_seconds)
        service = np.where(slowed, slow.factor * service, service)
    fail = stream(Draw.FAILURE).random(count)
    outages = _failures(variant, trace.duration_seconds, stream(Draw.OUTAGES))
    tokens = np.zeros(count)
    if trace.input_tokens is not None and trace.output_tokens is not None:
        tokens = trace.input_tokens + trace.output_tokens
    peak = model.peaks(stream(Draw.PEAK_MEMORY).random(count), variant.memory)
    requests = {
        "arrival": arrival,
        "service": service,
        "reply": _first_reply(trace, service),
        "peak": peak if variant.growth is None else peak * variant.growth.at(arrival),
        "peak_start": (1.0 - model.peak_share) * stream(Draw.PEAK_START).random(count),
        "cores": model.cores(stream(Draw.CORES).random(count)),
        "fail_draw": fail,
        "kind_draw": stream(Draw.KIND).random(count),
        "tokens": np.ascontiguousarray(tokens, dtype=np.float64),
        **_looked_up(trace),
        "doomed": ((fail < outages.share_at(arrival)) | (1.0 - fail < model.quota_share)).astype(np.uint8),
    }
    sequence = CallSequence()
    long = service[service > model.quick_seconds]
    if variant.calls is not None and len(long):
        sequence = draw_sequence(variant.calls, float(long.mean()), stream(Draw.CALL_SEQUENCE), trace.steps)
    return Workload(
        name=trace.name,
        seed=seed,
        duration_seconds=trace.duration_seconds,
        requests=requests,
        outages=outages,
        start_up=_start_ups(variant, stream(Draw.START_UP)),
        phase=float(stream(Draw.PHASE).random()),
        call_sequence=sequence,
    )


@cache
def measured_calls(folder: Path) -> Floats | None:
    """Return the durations of measured model calls, or None if the trace collection is not available."""
    return agent_call_seconds(folder) if (folder / "agent_calls.csv.gz").exists() else None


def _service(trace: Trace, model: ServiceModel, rng: np.random.Generator, calls: Floats | None) -> Floats:
    count = len(trace)
    if trace.service_seconds is not None:
        return np.maximum(np.ascontiguousarray(trace.service_seconds, dtype=np.float64), 0.05)
    if trace.input_tokens is not None and trace.output_tokens is not None:
        cached = np.zeros(count) if trace.cached_tokens is None else trace.cached_tokens
        mean = model.call_seconds(trace.input_tokens - cached, cached, trace.output_tokens)
        seconds: Floats = mean * np.exp(model.call_sigma * rng.standard_normal(count) - model.call_sigma**2 / 2)
        return seconds
    if calls is not None:
        drawn: Floats = np.maximum(rng.choice(calls, count), 0.05)
        return drawn
    deviations = _normal(rng.random(count))
    points = np.log([POOL_MEDIAN_SECONDS, POOL_P95_SECONDS, POOL_P99_SECONDS])
    tail = np.interp(deviations, [0.0, Z95, 2.3263], points)
    return np.exp(np.where(deviations < 0, points[0] + deviations * (points[1] - points[0]) / Z95, tail))


def _looked_up(trace: Trace) -> dict[str, Any]:
    """Return the cache keys of each request: the blocks of its prompt, or its session."""
    count = len(trace)
    given = (
        np.zeros(count) if trace.input_tokens is None else np.ascontiguousarray(trace.input_tokens, dtype=np.float64)
    )
    if trace.blocks is not None:
        items = [trace.blocks.of(request) for request in range(count)]
        offsets = np.concatenate([[0], np.cumsum([len(each) for each in items])])
        return {
            "input_tokens": given,
            "base_cached": np.zeros(count),
            "item_offsets": offsets.astype(np.int64),
            "items": np.concatenate(items).astype(np.int64),
            "item_tokens": np.full(count, BLOCK_TOKENS),
        }
    cached = np.zeros(count) if trace.cached_tokens is None else np.asarray(trace.cached_tokens, dtype=np.float64)
    session = np.empty(0, np.int64) if trace.session is None else np.asarray(trace.session, dtype=np.int64)
    return {
        "input_tokens": given,
        "base_cached": cached,
        "item_offsets": np.arange(count + 1, dtype=np.int64) if len(session) else np.zeros(count + 1, np.int64),
        "items": session,
        "item_tokens": cached,
    }


def _first_reply(trace: Trace, service: Floats) -> Floats:
    """Return when each run's first provider call ends. A task with many calls notices an outage early."""
    if trace.service_seconds is None or trace.session is None:
        return service
    return np.minimum(service, POOL_MEDIAN_SECONDS)


def _start_ups(variant: Variant, rng: np.random.Generator) -> Floats:
    model = variant.model
    if variant.startup is StartUp.FIXED:
        given = variant.start_up_seconds
        return np.full(STARTS, model.fixed_start_up_seconds if given is None else given, dtype=np.float64)
    median = model.start_up_median_seconds if variant.start_up_seconds is None else variant.start_up_seconds
    sigma = log(model.start_up_p95_seconds / model.start_up_median_seconds) / Z95
    return median * np.exp(sigma * rng.standard_normal(STARTS))


def _failures(variant: Variant, duration: float, rng: np.random.Generator) -> Outages:
    """Return the periods in which the provider fails."""
    if (given := variant.outage) is not None:
        return Outages(*(np.full(1, float(each)) for each in (given.begin_seconds, given.end_seconds, given.share)))
    return _outages(duration, variant.model, rng) if variant.outages else _steady_errors(variant.model)


def _steady_errors(model: ServiceModel) -> Outages:
    if model.error_share:
        return Outages(np.zeros(1), np.full(1, np.inf), np.full(1, model.error_share))
    return Outages(np.empty(0), np.empty(0), np.empty(0))


def _outages(duration: float, model: ServiceModel, rng: np.random.Generator) -> Outages:
    """Draw three outages per day that do not overlap. In a shorter trace, one covers at most a quarter of it."""
    number = max(1, round(model.outages_per_day * duration / DAY_SECONDS))
    sigma = log(model.outage_p90_seconds / model.outage_median_seconds) / Z90
    lengths = model.outage_median_seconds * np.exp(sigma * rng.standard_normal(number))
    part = duration / number
    most = model.outage_max_seconds
    if duration < DAY_SECONDS:
        most = min(most, model.outage_max_share * duration)
    lengths = np.minimum(lengths, min(most, part))
    begin = part * np.arange(number) + rng.random(number) * (part - lengths)
    share = np.array(model.outage_failing_shares)[rng.integers(0, len(model.outage_failing_shares), number)]
    return Outages(begin, begin + lengths, share)
