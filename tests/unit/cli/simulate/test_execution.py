"""The interpreted kernel gives the results of the compiled one, and only large simulations pay for a compilation."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest
from numba import typeof
from numba.core.itanium_mangler import mangle_type
from numba.extending import is_jitted

from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.engine import execution
from agentscaler_cli.simulate.engine.execution import MAX_INTERPRETED_REQUESTS, Execution, choose, kernel
from agentscaler_cli.simulate.engine.model import (
    GIBIBYTE,
    Calls,
    Dependency,
    MemoryDistribution,
    Outage,
    Refusal,
    Resource,
    Rollout,
    Routing,
    ServiceModel,
    StartUp,
    Variant,
    Workers,
)
from agentscaler_cli.simulate.engine.state_pointer import _Pointer
from agentscaler_cli.simulate.run import play, prepare
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.core import simulated
from tests.support.effort import SEED

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

SECONDS = 600.0
VARIANTS = {
    "default": Variant(workers=Workers.FREE),
    "oom-kills": Variant(
        memory=MemoryDistribution.HEAVY,
        memory_limit_bytes=2 * GIBIBYTE,
        memory_sample_seconds=15.0,
        startup=StartUp.LOGNORMAL,
        model=ServiceModel(retains_memory=True, page_cache_mb_per_run=5.0, memory_noise_mb=10.0),
    ),
    "outage": Variant(outage=Outage(1.0, 100.0, 250.0), calls=Calls(), calls_per_minute=100.0, peers=True),
    "hidden-wait": Variant(
        routing=Routing.PINNED,
        close_when_queued=True,
        dependency=Dependency(6, collapse=0.5),
        model=ServiceModel(pool_size=3, hides_wait=True, timeout_seconds=30.0),
    ),
    "full-queues": Variant(
        routing=Routing.RANDOM,
        first_replicas=1,
        rollout=Rollout(300.0),
        model=ServiceModel(queue_size=2, quick_seconds=0.5, lane_places=4, cold_seconds=20.0, cold_speed=0.5),
    ),
    "refusals": Variant(
        routing=Routing.LEAST_LOADED,
        cache_bytes=2**20,
        model=ServiceModel(
            pool_size=4, refusal=Refusal.TOO_MANY_REQUESTS, resource=Resource.LOOP, resource_share=0.1, has_probe=True
        ),
    ),
}


@pytest.mark.full
@pytest.mark.parametrize(("variant", "policy"), [*((name, "agentscaler") for name in VARIANTS), ("default", "kpa")])
def test_the_interpreted_kernel_ends_in_the_state_of_the_compiled_one(variant: str, policy: str) -> None:
    assert is_jitted(kernel(interpreted=False).advance)
    rng = np.random.default_rng(SEED)
    requests = 900
    trace = Trace(
        "load",
        np.sort(rng.random(requests) * SECONDS),
        SECONDS,
        service_seconds=rng.exponential(8.0, requests),
        input_tokens=np.full(requests, 1000.0),
        cached_tokens=np.full(requests, 500.0),
        session=rng.integers(40, size=requests),
    )
    case = prepare(trace, VARIANTS[variant], SEED, reference=False)
    compiled, *_ = play(case, policies.make(policy))
    interpreted, *_ = play(replace(case, interpreted=True), policies.make(policy))
    for name, expected, actual in zip(compiled.state._fields, compiled.state, interpreted.state, strict=True):
        assert np.array_equal(actual, expected, equal_nan=True), name


def test_functions_for_other_types_of_arrays_get_other_symbols() -> None:
    class Arrays(NamedTuple):
        values: np.ndarray

    whole, fractional = (_Pointer(typeof(Arrays(np.zeros(1, kind)))) for kind in (np.int64, np.float64))
    assert mangle_type(whole) != mangle_type(fractional)


@pytest.mark.full
def test_a_small_simulation_uses_a_cached_kernel() -> None:
    world = simulated.world(simulated.workload([1.0], 1.0), 1)
    world.order(policies.Static(2).act(world.view(), 0.0))
    world.advance(10.0)
    assert choose(1) is Execution.LOAD


@pytest.mark.parametrize(
    ("requests", "expected"),
    [(MAX_INTERPRETED_REQUESTS, Execution.INTERPRET), (MAX_INTERPRETED_REQUESTS + 1, Execution.COMPILE)],
)
def test_only_a_large_simulation_compiles(monkeypatch: pytest.MonkeyPatch, requests: int, expected: Execution) -> None:
    monkeypatch.setattr(execution, "is_jitted", lambda _: True)
    monkeypatch.setattr(execution, "_is_cached", lambda _: False)
    assert choose(requests) is expected


@pytest.mark.full
def test_a_first_small_simulation_does_not_compile_the_kernel(tmp_path: Path) -> None:
    load = tmp_path / "load.csv"
    load.write_text("t_seconds,rps\n0,1\n60,1\n")
    command = [sys.executable, "-m", "agentscaler", "simulate", "--trace", str(load), "--policy", "keda"]
    subprocess.run(command, env=os.environ | {"NUMBA_CACHE_DIR": str(tmp_path)}, check=True, capture_output=True)
    # The two loops of the clairvoyant search compile in about a second, which always pays.
    assert {index.name.partition(".")[0] for index in tmp_path.rglob("*.nbi")} == {"fluid"}
