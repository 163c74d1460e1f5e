"""Which throttled calls are held, when held calls are sent, and when new runs wait for a provider."""

import asyncio
import math
from dataclasses import dataclass
from itertools import pairwise

import pytest

from agentscaler_gate.egress.early_failure import SUSPENDED_SECONDS, EarlyFailures
from agentscaler_gate.egress.rate_limit import BRIEF_HOLD_SECONDS, MAX_BLOCKED_HOLD_SECONDS, RateLimits
from agentscaler_gate.egress.retry_budget import FREE_RETRIES, MAX_TOKENS, RetryBudget, Turn
from agentscaler_gate.provider_wait.cutoffs import RATE_LIMIT_SECONDS
from agentscaler_gate.provider_wait.ramp import RAMP_RUNS_PER_SECOND, RAMP_SECONDS
from agentscaler_gate.provider_wait.start_rules import (
    CROWDED_START_EVERY_SECONDS,
    EXEMPT_SECONDS,
    START_EVERY_SECONDS,
    ProviderWait,
)
from agentscaler_gate.work.patience import Patience
from agentscaler_runtime import CircuitOpenError, RejectedError, RejectReason, Runtime, Settings, WorkerSettings
from agentscaler_runtime.run_queue import Admission
from agentscaler_runtime.target import Operation, Target
from clients.python.tests.support import Clock, settle

TARGET = Target("model", b"key", Operation.GENERATION)
CHAT = ("openai", TARGET, {}, b"{}")
OTHERS = {
    "tenant header": ("openai", TARGET, {"x-portkey-virtual-key": "1"}, b"{}"),
    "user": ("openai", TARGET, {}, b'{"user": "1"}'),
    "tier": ("openai", TARGET, {}, b'{"service_tier":"flex"}'),
    "key": ("openai", Target("model", b"other", Operation.GENERATION), {}, b"{}"),
    "embeddings": ("openai", Target("embed", b"key", Operation.EMBEDDING), {}, b"{}"),
    "provider": ("azure", TARGET, {}, b"{}"),
}


def holds(limits, call=CHAT, *, runs_queue=False):
    """Throttle a call. Return the hold of a first attempt, of a repeated one, and of one that states its hold."""
    kind = limits.kind(*call)
    kind.throttled_at = 1
    found = (
        limits.deadlines(kind, 1, 1, earlier_seconds=seconds, runs_queue=runs_queue, has_max_hold_header=has_header)
        for seconds, has_header in ((None, False), (3, False), (None, True))
    )
    return [min((each.at - 1 for each in deadlines), default=math.inf) for deadlines in found]


def test_the_prompt_and_headers_of_one_attempt_do_not_change_the_kind():
    headers = {"X-Stainless-Retry-Count": "1", "traceparent": "1", "Content-Length": "9", "Idempotency-Key": "1"}
    limits = RateLimits()
    assert limits.kind("openai", TARGET, headers, rb'{"role": "user", "content": "\"user\": \"1\""}') is limits.kind(
        *CHAT
    )


def test_a_client_with_retries_can_fall_back_while_no_call_gets_through():
    limits = RateLimits()
    limits.kind(*CHAT).refused_since = 1
    assert holds(limits) == [BRIEF_HOLD_SECONDS, MAX_BLOCKED_HOLD_SECONDS - 3, math.inf], "the pod may just be new"
    limits.kind(*CHAT).refused_since = -MAX_BLOCKED_HOLD_SECONDS
    assert holds(limits) == [BRIEF_HOLD_SECONDS, BRIEF_HOLD_SECONDS, math.inf], "such calls have never worked"
    limits.kind(*CHAT).succeeded(0, failures=0)
    assert holds(limits) == [BRIEF_HOLD_SECONDS, MAX_BLOCKED_HOLD_SECONDS - 3, math.inf]
    assert holds(limits, runs_queue=True) == [0, 0, 0], "the queued runs may use another key"


def test_retries_need_the_budget_once_a_limit_has_refused_everything_for_a_while():
    kind = RateLimits().kind(*CHAT)
    kind.throttled(0, failures=0)
    assert not kind.refills(0)
    kind.succeeded(1, failures=1)
    assert kind.refills(1)
    for now in (2, 5):
        kind.throttled(now, failures=0)
    kind.succeeded(6, failures=1)
    assert not kind.refills(6)


@pytest.mark.parametrize(("block_seconds", "refills"), [(2.3, True), (8, False)])
def test_a_short_run_of_refusals_does_not_leave_a_pod_behind_the_others(block_seconds, refills):
    kind = RateLimits().kind(*CHAT)
    for now in (0, block_seconds):
        kind.throttled(now, failures=0)
    kind.succeeded(10, failures=1)
    assert kind.refills(10) == refills


def test_a_limit_is_worth_a_retry_only_after_it_has_passed():
    kind = RateLimits().kind(*CHAT)
    kind.succeeded(0, failures=0)
    kind.throttled(1, failures=0)
    assert not kind.is_worth_a_retry(1)
    kind.succeeded(2, failures=0)
    kind.throttled(3, failures=0)
    assert kind.is_worth_a_retry(3)
    kind.throttled(6, failures=0)
    assert not kind.is_worth_a_retry(6)


def test_a_tight_limit_keeps_recovering_if_new_calls_take_its_quota():
    def recovers_after_a_minute(*, has_recovered, refusals):
        kind = RateLimits().kind(*CHAT)
        kind.succeeded(0, failures=int(has_recovered))
        for now in range(10, 70, 10):
            for ago in refusals:
                kind.throttled(now - ago, failures=1)
            kind.succeeded(now, failures=0)
        return kind.recovers(60)

    assert recovers_after_a_minute(has_recovered=True, refusals=(9, 1))
    assert not recovers_after_a_minute(has_recovered=False, refusals=(9, 1)), "the prompts may be too large"
    assert not recovers_after_a_minute(has_recovered=True, refusals=(1,)), "the limit has never refused all calls"


def test_the_flex_tier_is_never_held():
    assert holds(RateLimits(), OTHERS["tier"]) == [0, 0, 0]


@pytest.mark.parametrize("other", OTHERS.values(), ids=OTHERS)
def test_a_partial_limit_passes_through(other):
    limits = RateLimits()
    limits.kind(*CHAT).succeeded(0, failures=1)
    limits.kind(*other).succeeded(-300, failures=0)
    assert holds(limits) == [0, 0, 0]
    holds(limits, other)
    assert holds(limits) == [BRIEF_HOLD_SECONDS, math.inf, math.inf]


@pytest.mark.parametrize(("is_throttled", "longest"), [(False, 5), (True, 10)])
def test_retries_slow_down_to_probes_until_calls_succeed(is_throttled, longest):
    budget, turn = RetryBudget(), Turn(0, 0, failures=FREE_RETRIES + 1)
    budget.failed(0, is_throttled=is_throttled)
    assert sum(budget.grants(turn, 0) for _ in range(100)) == MAX_TOKENS
    probes = [now for now in range(60) if budget.grants(turn, now)]
    gaps = [later - earlier for earlier, later in pairwise(probes)]
    assert (gaps[0], gaps[-1], sorted(gaps)) == (1, longest, gaps)
    assert budget.grants(Turn(0, 0), probes[-1]), "a first attempt is free"
    for _ in range(6):
        budget.succeeded(ends_outage=False)
    assert sum(budget.grants(turn, probes[-1]) for _ in range(100)) == 3


def test_the_newest_call_probes_and_the_end_of_an_outage_releases_all():
    turns = [Turn(each, 0, failures=FREE_RETRIES + 1) for each in range(50)]
    budget = RetryBudget(set(turns))
    assert [each for each in turns if budget.probes(each, 50, 3)] == turns[-1:]
    budget.succeeded(ends_outage=True)
    for each in turns:
        assert budget.grants(each, 50)
        budget.waiting.remove(each)


def test_early_failures_pause_only_if_many_runs_fail_with_them():
    failures = EarlyFailures()
    failures.run_failed(0)
    for now in range(1, 101):
        failures.call_failed(now, is_retry=False)
        if now % 20 == 0:
            failures.run_failed(now)
    assert failures.are_allowed(100)
    for _ in range(2):
        failures.run_failed(100)
    assert (failures.are_allowed(101), failures.are_allowed(100 + SUSPENDED_SECONDS)) == (False, True)


def test_only_a_timeout_that_all_clients_share_is_learned():
    def learned(*waits, longest=0, now=0):
        patience = Patience()
        for each in waits:
            patience.client_left(0, each)
        patience.client_waits(longest)
        return patience.seconds(now)

    assert learned(4, 30.1, 30, 30.2, longest=30.3) == 30
    assert {learned(30, 30), learned(30, 12, 30), learned(30, 30, 30, longest=31)} == {math.inf}
    assert learned(30, 30, 30, now=61) == math.inf


@dataclass
class Providers:
    down: bool = False
    throttled: bool = False
    served: float = -math.inf

    def is_down(self):
        return self.down

    def is_throttled(self):
        return self.throttled

    def served_at(self):
        return self.served

    worked_at = served_at

    def useful_wait_seconds(self):
        return math.inf


@pytest.fixture
async def pod(tmp_path):
    settings = Settings(workers=WorkerSettings(max_concurrent=50))
    async with Runtime(settings_directory=tmp_path, defaults=settings, runs_elsewhere=True) as runtime:
        clock, providers = Clock(), Providers()
        clock.now = asyncio.get_running_loop().time() + 1
        wait = ProviderWait(runtime, 60, clock)
        wait.follow(providers)
        yield runtime, wait, providers, clock


def refuse():
    raise CircuitOpenError(1)


def start_all(runtime, route="/run"):
    return sum(runtime.limiter.reserve(route) for _ in range(50))


async def test_the_runs_in_flight_grow_slowly_after_a_rate_limit(pod):
    runtime, _, providers, clock = pod
    providers.throttled = True
    assert start_all(runtime) == 1
    providers.throttled = False
    clock.now += 2.01
    assert start_all(runtime) == 2 * RAMP_RUNS_PER_SECOND
    runtime.limiter.release()
    assert start_all(runtime) == 1, "a run that ends is replaced at once"
    clock.now += RAMP_SECONDS
    start_all(runtime)
    assert runtime.running == 50


async def test_a_route_that_works_without_the_provider_passes_the_held_runs(pod):
    runtime, wait, providers, clock = pod
    for _ in range(25):
        runtime.limiter.take()
    providers.down, providers.served = True, clock.now
    assert (start_all(runtime), start_all(runtime, "/search"), start_all(runtime, "")) == (1, 1, 0)
    held, free = (asyncio.create_task(runtime.limiter.acquire(Admission(route=each))) for each in ("/run", "/search"))
    await settle()
    wait.succeeded("/run", clock.now - 1)  # the provider may have served it
    wait.succeeded("/search", clock.now + 1)
    await settle()
    assert (held.done(), free.done(), runtime.limiter.reserve("/search")) == (False, True, True)
    clock.now += EXEMPT_SECONDS + 1
    assert (start_all(runtime, "/search"), held.done()) == (1, False)
    clock.now += CROWDED_START_EVERY_SECONDS
    runtime.limiter.pump()
    await held


async def test_a_route_that_often_needs_no_provider_waits_only_if_workers_are_scarce(pod):
    runtime, wait, providers, clock = pod
    providers.served = clock.now
    wait.succeeded("/mixed", clock.now + 1)
    wait.succeeded("/run", clock.now - 1)
    clock.now += EXEMPT_SECONDS + 1
    providers.down = True
    runtime.check_providers = refuse
    assert (start_all(runtime), start_all(runtime, "/mixed"), runtime.running) == (1, 24, 25)


@pytest.mark.parametrize(("runs", "rejects"), [(7, False), (40, True)])
async def test_a_rate_limit_rejects_no_run_of_a_queue_that_drains(pod, runs, rejects):
    """Only one run starts in five seconds."""
    runtime, wait, providers, clock = pod
    providers.throttled, began = True, clock.now
    queue = [asyncio.create_task(runtime.limiter.acquire(Admission(route="/run"))) for _ in range(runs)]
    await settle()
    while runtime.limiter.waiting:
        clock.now += 0.25
        wait.tick()
        runtime.limiter.pump()
    results = await asyncio.gather(*queue, return_exceptions=True)
    assert any(isinstance(each, RejectedError) for each in results) == rejects
    assert RATE_LIMIT_SECONDS - 2 < clock.now - began < 50


async def test_runs_wait_for_a_bounded_time_and_one_starts_in_each_interval(pod):
    runtime, wait, providers, clock = pod
    providers.throttled = True
    assert start_all(runtime) == 1
    clock.now += START_EVERY_SECONDS
    assert start_all(runtime) == 1
    runtime.limiter.resize(2)
    run = asyncio.create_task(runtime.limiter.acquire(Admission(route="/run")))
    await settle()

    async def waits_for(seconds):
        for _ in range(int(4 * seconds)):
            clock.now += 0.25
            wait.tick()
        await settle()
        return not run.done()

    providers.throttled = False
    clock.now += RAMP_SECONDS
    assert await waits_for(100)
    providers.throttled = True
    assert await waits_for(RATE_LIMIT_SECONDS / 2 - 1), "a short hold rejects no run"
    assert not await waits_for(1)
    with pytest.raises(RejectedError) as rejection:
        await run
    assert rejection.value.reason is RejectReason.RATE_LIMIT
    assert runtime.metrics.registry.get_sample_value("agent_provider_wait_seconds_total") == RATE_LIMIT_SECONDS / 2
    runtime.drain()
    runtime.limiter.resize(50)
    assert start_all(runtime) == 48
