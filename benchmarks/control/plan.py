"""The parts of the benchmark that run on the traces: their variants, policies and targets."""

from __future__ import annotations

from dataclasses import dataclass, replace

from agentscaler_cli.simulate.engine.model import MemoryDistribution, Routing, StartUp, Variant, Workers
from benchmarks.control.bars import Bar
from benchmarks.control.cells import Entry
from benchmarks.control.population import CODING
from benchmarks.control.scenarios import CADVISOR_SECONDS

OURS = Entry("agentscaler", "agentscaler")
FIXED_BREAKER = Entry("agentscaler, fixed breaker", "agentscaler-fixed-breaker")
HPA = Entry("HPA in-flight 70 %", "hpa-inflight")
HPA_CPU = Entry("HPA CPU 80 %", "hpa-cpu")
KEDA = Entry("KEDA", "keda")
KPA = Entry("KPA", "kpa")
HPA_BY_HAND = Entry("HPA 70 % of 20 workers", "hpa-inflight", (("workers", 20.0),))
"""20 runs of 210 MB, with their peaks, fill about 80 % of the 6 GiB memory limit."""
HPA_TARGETS = (
    *(
        Entry(f"HPA in-flight {percent} %", "hpa-inflight", (("target", percent / 100),))
        for percent in (30, 40, 50, 60)
    ),
    HPA,
)


@dataclass(frozen=True, slots=True)
class Part:
    """One variant of the benchmark, run on every trace."""

    name: str
    """Selects the part on the command line."""
    title: str
    variant: Variant
    entries: tuple[Entry, ...]
    bar: Bar | None
    """None if no policy can meet the objective. The part then only compares policies."""
    tuned: tuple[str, ...] = ()
    """The kinds of `tuning.Search` whose best results join the entries."""
    outages: bool = False
    headline: bool = False
    """Whether the part appears in the summary table."""


FROZEN = Variant(memory_sample_seconds=CADVISOR_SECONDS)
FREE = replace(FROZEN, workers=Workers.FREE)
HEAVY = replace(FREE, memory=MemoryDistribution.HEAVY)

PARTS = (
    Part(
        "random-free",
        "Random routing, free workers",
        replace(FREE, routing=Routing.RANDOM),
        (OURS, HPA_BY_HAND, HPA),
        Bar(cost=0.72),
        ("pair", "uncut"),
        headline=True,
    ),
    Part(
        "random-8",
        "Random routing, 8 workers",
        replace(FROZEN, routing=Routing.RANDOM),
        (OURS, *HPA_TARGETS, KEDA, KPA),
        Bar(late_traces=2, rivals=tuple(entry.label for entry in HPA_TARGETS)),
        headline=True,
    ),
    Part(
        "shared-free",
        "Shared queue, free workers",
        FREE,
        (OURS, HPA_BY_HAND, HPA),
        Bar(cost=0.66),
        ("uncut",),
        headline=True,
    ),
    Part(
        "shared-calls",
        "Shared queue, free workers, visible calls",
        replace(FREE, calls=CODING),
        (OURS,),
        Bar(cost=0.66),
    ),
)
MORE = (
    Part(
        "shared-8",
        "Shared queue, 8 workers",
        FROZEN,
        (OURS, HPA, HPA_CPU, KEDA, KPA),
        Bar(cost=1.42, target=1.25, ramp_percent=1.5),
        ("static", "hpa", "kpa"),
        headline=True,
    ),
    Part(
        "scrape-5s-8",
        "Shared queue, 8 workers, 5 s scrape interval",
        replace(FROZEN, scrape_seconds=5.0),
        (OURS, HPA),
        Bar(cost=1.42, target=1.24),
    ),
    Part(
        "pair-free",
        "Shared queue, free workers, against the best fixed pair",
        FREE,
        (OURS,),
        Bar(pair=1.0, each_pair=True, lost_percent=0.1),
        ("pair",),
    ),
    Part(
        "heavy-free",
        "Shared queue, free workers, heavy memory",
        HEAVY,
        (OURS, HPA),
        Bar(pair=1.2, ramp_percent=1.5),
        ("pair",),
        headline=True,
    ),
    Part(
        "startup-8",
        "Shared queue, 8 workers, log-normal startup",
        replace(FROZEN, startup=StartUp.LOGNORMAL),
        (OURS, HPA, KPA),
        Bar(ramp_percent=1.5),
    ),
    Part(
        "outages-8",
        "Shared queue, 8 workers, provider outages",
        replace(FROZEN, outages=True),
        (OURS, FIXED_BREAKER, HPA, KPA),
        Bar(ramp_percent=1.5, actions=False),
        outages=True,
        headline=True,
    ),
    Part(
        "cache-free",
        "Shared queue, free workers, a cache in each pod",
        replace(FREE, cache_bytes=256 * 2**20, sticky=True),
        (OURS, HPA),
        Bar(),
        headline=True,
    ),
    Part(
        "rate-limit-free",
        "Shared queue, free workers, provider limit of 500 calls per minute",
        replace(FREE, calls_per_minute=500),
        (OURS, HPA),
        None,
        headline=True,
    ),
    Part(
        "outages-free",
        "Shared queue, free workers, provider outages",
        replace(FREE, outages=True),
        (OURS, FIXED_BREAKER, HPA),
        Bar(actions=False),
        outages=True,
    ),
    Part(
        "startup-free",
        "Shared queue, free workers, log-normal startup",
        replace(FREE, startup=StartUp.LOGNORMAL),
        (OURS, HPA),
        Bar(),
    ),
    Part(
        "heavy-scrape-5s-free",
        "Shared queue, free workers, heavy memory, 5 s scrape interval",
        replace(HEAVY, scrape_seconds=5.0),
        (OURS, HPA),
        Bar(),
    ),
    Part(
        "least-loaded-free",
        "Least-loaded routing, free workers",
        replace(FREE, routing=Routing.LEAST_LOADED),
        (OURS, HPA),
        Bar(),
    ),
    Part(
        "least-loaded-8",
        "Least-loaded routing, 8 workers",
        replace(FROZEN, routing=Routing.LEAST_LOADED),
        (OURS, HPA),
        Bar(),
    ),
)
"""The parts that only `--full` runs."""
