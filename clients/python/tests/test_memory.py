from pathlib import Path

import pytest

from agentscaler_runtime.memory import MemoryBudget, MemoryGate, cgroup_budget, resident_bytes
from clients.python.tests.support import Clock, held_block

V1_UNLIMITED = "9223372036854771712"


def write(directory: Path, **files: str) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (directory / name.replace("__", ".")).write_text(content)


def test_resident_memory_reflects_allocations() -> None:
    before = resident_bytes()
    assert before is not None
    with held_block(40_000_000):
        after = resident_bytes()
    assert after is not None
    assert 30_000_000 < after - before < 60_000_000


@pytest.mark.parametrize("inside_container", [True, False])
def test_a_cgroup_v2_limit_is_found(tmp_path: Path, inside_container: bool) -> None:
    own = tmp_path if inside_container else tmp_path / "pod" / "agent"
    write(
        own,
        memory__max="1000000\n",
        memory__current="700000\n",
        memory__stat="anon 400000\ninactive_file 200000\nactive_file 100000\n",
    )
    write(tmp_path / "proc", cgroup="0::/pod/agent\n")
    budget = cgroup_budget(tmp_path, tmp_path / "proc" / "cgroup")
    assert budget is not None
    assert (budget.limit_bytes, budget.used_bytes()) == (1_000_000, 500_000)


@pytest.mark.parametrize("inside_container", [True, False])
def test_a_cgroup_v1_limit_is_found(tmp_path: Path, inside_container: bool) -> None:
    own = tmp_path / "memory" if inside_container else tmp_path / "memory" / "pod"
    write(
        own,
        memory__limit_in_bytes="1000000",
        memory__usage_in_bytes="700000",
        memory__stat="inactive_file 1\ntotal_inactive_file 300000\n",
    )
    write(tmp_path / "proc", cgroup="5:cpu,cpuacct:/pod\n4:memory:/pod\n0::/\n")
    budget = cgroup_budget(tmp_path, tmp_path / "proc" / "cgroup")
    assert budget is not None
    assert (budget.limit_bytes, budget.used_bytes()) == (1_000_000, 400_000)


def test_no_budget_without_a_limit(tmp_path: Path) -> None:
    write(tmp_path / "memory", memory__limit_in_bytes=V1_UNLIMITED)
    write(tmp_path, memory__max="max\n", cgroup="4:memory:/\n0::/\n")
    assert cgroup_budget(tmp_path, tmp_path / "cgroup") is None
    assert cgroup_budget(tmp_path, tmp_path / "nowhere") is None


def test_admission_stops_above_the_high_water_mark() -> None:
    clock, used = Clock(), [900]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    assert gate.may_start(0)
    used[0] = 901
    assert not gate.may_start(0)
    shut_at = clock.now
    clock.now += 7
    assert not gate.may_start(0)
    assert gate.shut_since == shut_at
    used[0] = 800
    assert gate.may_start(0)
    assert gate.shut_since is None


def test_runs_start_one_at_a_time_after_admission_resumes() -> None:
    clock, used = Clock(), [950]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    assert not gate.may_start(0)
    used[0] = 500
    assert [gate.may_start(0) for _ in range(3)] == [True, False, False]
    clock.now += 0.25
    assert [gate.may_start(0) for _ in range(3)] == [True, False, False]
    clock.now += 5
    assert [gate.may_start(0) for _ in range(3)] == [True] * 3


def test_runs_are_admitted_without_a_budget_or_a_measurement() -> None:
    assert MemoryGate(None, 90).may_start(0)
    assert MemoryGate(MemoryBudget(1, lambda: None), 90).may_start(0)
    with pytest.raises(ValueError, match="high_water_percent"):
        MemoryGate(None, 0)


def learned(gate: MemoryGate, clock: Clock, used: list[int], base: int, per_run: int) -> None:
    """Feed the gate ten seconds of samples with two to four runs."""
    for step in range(40):
        running = 2 + step % 3
        used[0] = base + per_run * running
        clock.now += 0.25
        gate.measure(running)


def test_expected_memory_of_a_run_is_reserved_at_admission() -> None:
    clock, used = Clock(), [0]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    learned(gate, clock, used, base=100, per_run=100)
    used[0] = 300  # Two runs. Each further run allocates its 100 only after all have started.
    assert [gate.may_start(running) for running in range(2, 9)] == [True] * 6 + [False]
    assert gate.shut_since is None
    used[0] = 850  # measured use counts, whatever causes it
    assert not gate.may_start(2)


def test_memory_per_run_adapts_when_runs_become_smaller() -> None:
    clock, used = Clock(), [0]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    learned(gate, clock, used, base=100, per_run=200)
    assert not gate.may_start(4)
    for _ in range(6):
        learned(gate, clock, used, base=100, per_run=20)
    assert gate.may_start(4)
    assert gate.may_start(20)


def test_only_run_is_admitted_regardless_of_the_estimate() -> None:
    clock, used = Clock(), [0]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    learned(gate, clock, used, base=100, per_run=240)
    used[0] = 890
    assert gate.may_start(0)
    assert not gate.may_start(1)


def varying(base: int, per_run: int, deviation: int) -> MemoryGate:
    """Return a gate with a limit of 1000 that has seen memory vary, and now sees two runs with their usual memory."""
    clock, used = Clock(), [0]
    gate = MemoryGate(MemoryBudget(1000, lambda: used[0]), 90, clock=clock)
    for step in range(80):
        running = 2 + step % 3
        used[0] = base + per_run * running + (deviation if step % 2 else -deviation)
        clock.now += 0.25
        gate.measure(running)
    used[0] = base + 2 * per_run
    return gate


def test_runs_that_vary_reserve_memory_for_their_peaks() -> None:
    even, uneven = varying(base=90, per_run=100, deviation=0), varying(base=90, per_run=100, deviation=100)
    assert [even.may_start(running) for running in range(2, 9)] == [True] * 6 + [False]
    assert [uneven.may_start(running) for running in range(2, 9)] == [True] * 2 + [False] * 5


def test_two_standard_deviations_are_reserved_however_small_runs_are() -> None:
    assert varying(base=500, per_run=1, deviation=200).may_start(2)
    assert not varying(base=500, per_run=1, deviation=260).may_start(2)
