"""One load on the runtime's real cache, which the gate uses too. The pod's runs and their memory are a model."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from enum import StrEnum
from itertools import accumulate
from typing import Final, NamedTuple

from prometheus_client import Counter

from agentscaler_runtime.cache import Cache
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.settings import CacheSettings
from benchmarks.tuning.loop import INTERVAL_SECONDS, Loop

MIB: Final = 2**20
WARM_UP_SECONDS, SECONDS = 1800, 5400
BASE_BYTES, RUN_BYTES, RUNS, BURST_RUNS, BURST_SECONDS = 200 * MIB, 20 * MIB, 4, 24, 180
_KEYS, _LOOKUPS = 5000, 15
_ZIPF: Final = tuple(accumulate(rank**-0.9 for rank in range(1, _KEYS + 1)))


class Place(StrEnum):
    """Whose memory the cache uses."""

    GATE = "in the gate"
    AGENT = "in the agent"


ENTRY_BYTES: Final = {Place.GATE: 80_000, Place.AGENT: 400_000}


def _skewed(_: int, chance: random.Random) -> Iterable[int]:
    return chance.choices(range(_KEYS), cum_weights=_ZIPF, k=_LOOKUPS)


def _job(keys: int) -> Callable[[int, random.Random], Iterable[int]]:
    """Return a job that looks up the same keys in the first minute of every ten."""
    return lambda now, _: range(now % 600 * keys // 60, min((now % 600 + INTERVAL_SECONDS) * keys // 60, keys))


def _drifting(now: int, chance: random.Random) -> Iterable[int]:
    return (now // 1200 * _KEYS + key for key in _skewed(now, chance))


def _unique(now: int, _: random.Random) -> Iterable[int]:
    return range(now * _LOOKUPS, (now + 1) * _LOOKUPS)


class Load(NamedTuple):
    """The keys that a pod looks up in each interval, and its memory limit."""

    name: str
    keys: Callable[[int, random.Random], Iterable[int]]
    limit_bytes: int = 1024 * MIB


LOADS: Final = (
    Load("Skewed", _skewed),
    Load("The same 200 every 10 minutes", _job(200)),
    Load("The same 800 every 10 minutes", _job(800)),
    Load("Skewed, with new keys every 20 minutes", _drifting),
    Load("No repeats", _unique),
    Load("Skewed, in a pod of 512Mi", _skewed, 512 * MIB),
    Load("Skewed, in a pod of 4Gi", _skewed, 4096 * MIB),
)


class Result(NamedTuple):
    """What one load has cost."""

    killed_percent: float
    """100 if the agent's memory has exceeded its limit, and otherwise 0."""
    queued_percent: float
    """The runs of the final burst that had no worker."""
    missed_percent: float
    """The lookups without a hit, between the warm-up and the final burst."""


def _count(counter: Counter) -> float:
    return next(iter(counter.collect())).samples[0].value


def play(load: Load, place: Place, fixed: tuple[int, int] | None, seed: int) -> Result:
    """Play a load with a fixed size in MiB and a fixed TTL, or else with tuning. Workers are always tuned."""
    tuning = {"mode": "Off", "initial": f"{fixed[0]}Mi", "ttlSeconds": {"initial": fixed[1]}} if fixed else {}
    gate = {"providers": ["openai"], "cache": {}} if place is Place.GATE else None
    loop = Loop(gate, {"cache": tuning}, 300, load.limit_bytes)
    chance, metrics, workers = random.Random(seed), Metrics(None, of_process=False), 8
    now = misses = queued = peak = 0
    cache, phase = Cache(CacheSettings(), metrics, clock=lambda: now), chance.randrange(0, 600, INTERVAL_SECONDS)
    hits: list[bool] = []
    lookups = 0
    for now in range(0, SECONDS + BURST_SECONDS, INTERVAL_SECONDS):
        runs = BURST_RUNS if now >= SECONDS else sum(chance.random() < 0.1 for _ in range(10 * RUNS))
        running = min(runs, workers)
        memory = BASE_BYTES + running * RUN_BYTES + (cache.size_bytes if place is Place.AGENT else 0)
        peak, queued = max(peak, memory), queued + (runs - running) * (now >= SECONDS)
        lost = {"cacheEvictionRate": _count(metrics.cache_evictions), "cacheExpiredRate": _count(metrics.cache_expired)}
        rates = loop.rates({"lookups": lookups, "cacheMissRate": misses, **lost})
        if rate := rates.pop("lookups"):
            rates["cacheHitRatio"] = 1 - rates["cacheMissRate"] / rate
        settings = loop.decide(
            rates
            | {"inFlight": running, "inFlightMax": running, "queueDepth": runs - running, "workerLimit": workers}
            | {"requestRate60": RUNS / 10, "serviceTime": 10, "podsReporting": 1, "cacheBytes": cache.size_bytes}
            | {"memoryMaxBytes": memory, "memoryMeanBytes": memory}
        )
        workers = settings.workers or workers
        cache.retune(CacheSettings(**vars(settings.cache)))
        for key in load.keys(now + phase, chance):
            if not (is_hit := cache.get(key) is not None):
                cache.put(key, key, ENTRY_BYTES[place])
            lookups, misses = lookups + 1, misses + (not is_hit)
            if WARM_UP_SECONDS <= now < SECONDS:
                hits.append(is_hit)
    queued_share = queued * INTERVAL_SECONDS / (BURST_RUNS * BURST_SECONDS)
    return Result(100 * (peak > load.limit_bytes), 100 * queued_share, 100 * hits.count(False) / len(hits))
