"""Which throttled calls are held, and when new runs wait for a provider."""

import asyncio
import math

import pytest

from agentscaler.gate.egress.throttle import (
    BLOCKED_ATTEMPTS,
    BLOCKED_SECONDS,
    PROMPT_SECONDS,
    STUCK_ATTEMPTS,
    Kind,
    Patience,
    Throttle,
)
from agentscaler.gate.provider_wait import (
    RAMP_RUNS_PER_SECOND,
    RAMP_SECONDS,
    RATE_LIMIT_SECONDS,
    SCOUT_SECONDS,
    ProviderWait,
)
from agentscaler_runtime import RejectedError, RejectReason, Runtime
from agentscaler_runtime.target import Operation, Target
from clients.python.tests.support import Clock, settle

TARGET = Target("model", b"key", Operation.GENERATION)
CHAT = Kind.of("openai", TARGET, {}, b"{}")
OTHERS = {
    "tenant header": Kind.of("openai", TARGET, {"x-portkey-virtual-key": "1"}, b"{}"),
    "user": Kind.of("openai", TARGET, {}, b'{"user": "1"}'),
    "tier": Kind.of("openai", TARGET, {}, b'{"service_tier":"flex"}'),
    "key": CHAT._replace(target=Target("model", b"other", Operation.GENERATION)),
    "embeddings": CHAT._replace(target=Target("embed", b"key", Operation.EMBEDDING)),
    "provider": CHAT._replace(provider="azure"),
}


class Limit:
    def __init__(self):
        self.clock, self.runs_queue = Clock(), False
        self.throttle = Throttle(lambda: self.runs_queue, self.clock)

    def succeeds(self, kind=CHAT, call="new"):
        self.clock.now += 0.1
        self.throttle.succeeded(kind, lambda: call, self.clock.now)

    def fails(self, call="held"):
        self.clock.now += 0.1
        self.throttle.throttled(CHAT, call)

    def result(self, attempts=STUCK_ATTEMPTS):
        """Return the hold of a first attempt and of a repeated one, and whether runs wait meanwhile."""
        holds = [self.throttle.hold_seconds(CHAT, attempts, each) for each in (Patience.UNKNOWN, Patience.REPEATED)]
        with self.throttle.holding(CHAT, attempts):
            return *holds, self.throttle.holds_runs()


def rate_limited():
    limit = Limit()
    limit.fails("earlier")
    limit.succeeds(call="earlier")
    limit.fails()
    limit.succeeds()
    return limit


def test_the_prompt_and_headers_of_one_attempt_do_not_change_the_kind():
    headers = {"X-Stainless-Retry-Count": "1", "traceparent": "1", "Content-Length": "9", "Idempotency-Key": "1"}
    assert Kind.of("openai", TARGET, headers, rb'{"role": "user", "content": "\"user\": \"1\""}') == CHAT


def test_started_runs_go_first_under_a_limit_on_all_calls():
    limit = rate_limited()
    assert limit.result() == (PROMPT_SECONDS, math.inf, True)
    assert not limit.throttle.holds_runs()
    assert limit.result(STUCK_ATTEMPTS - 1) == (PROMPT_SECONDS, math.inf, False)


def test_a_client_with_retries_can_fall_back_while_no_call_gets_through():
    limit = Limit()
    limit.succeeds()
    limit.fails()
    assert limit.result() == (PROMPT_SECONDS, BLOCKED_SECONDS, False)
    assert limit.result(BLOCKED_ATTEMPTS + 1) == (0, 0, False)
    assert limit.throttle.hold_seconds(CHAT, BLOCKED_ATTEMPTS + 1, Patience.STATED) == math.inf
    limit.runs_queue = True
    assert limit.result() == (0, 0, False), "the queued runs may use another key"


def test_the_attempts_of_a_blocked_call_last_half_a_minute_but_a_limited_call_is_retried_soon():
    blocked = Limit()
    blocked.fails()
    assert 30 <= sum(blocked.throttle.pause_seconds(CHAT, n) for n in range(1, BLOCKED_ATTEMPTS + 1)) <= BLOCKED_SECONDS
    assert [rate_limited().throttle.pause_seconds(CHAT, n) for n in (1, 2, 5000)] == [0.5, 1, 1]


def test_the_flex_tier_is_never_held():
    limit = Limit()
    limit.succeeds(OTHERS["tier"])
    limit.throttle.throttled(OTHERS["tier"], "held")
    assert limit.throttle.hold_seconds(OTHERS["tier"], 2, Patience.REPEATED) == 0


def test_nothing_waits_while_a_rare_kind_of_calls_may_be_unaffected():
    limit = Limit()
    limit.succeeds(OTHERS["key"])
    limit.clock.now += 300
    limit.fails("earlier")
    limit.succeeds(call="earlier")
    assert limit.result() == (0, 0, False)


def test_calls_that_have_never_worked_are_held_briefly():
    limit = Limit()
    limit.fails()
    assert limit.result() == (PROMPT_SECONDS, PROMPT_SECONDS, False)


@pytest.mark.parametrize("other", OTHERS.values(), ids=OTHERS)
def test_a_partial_limit_delays_no_other_run(other):
    limit = rate_limited()
    limit.succeeds(other)
    assert limit.result() == (0, 0, False)
    limit.throttle.throttled(other, "other")
    assert limit.result() == (PROMPT_SECONDS, math.inf, True)


def test_calls_that_never_get_through_while_others_do_are_not_held():
    """Nothing in the request shows the difference, as with a prompt that is too large."""
    limit = Limit()
    limit.fails()
    limit.succeeds()
    limit.fails("another")
    assert limit.result() == (0, 0, False)


async def test_the_runs_in_flight_grow_slowly_after_a_rate_limit(tmp_path):
    clock, throttled = Clock(), False
    async with Runtime(settings_directory=tmp_path, runs_elsewhere=True) as runtime:
        wait = ProviderWait(runtime, lambda: throttled, 60, clock)

        def start_all():
            while runtime.running < 50 and wait.may_start():
                runtime.limiter.take()
            return runtime.running

        throttled = True
        assert start_all() == 1
        throttled = False
        clock.now += 2
        assert start_all() == 1 + 2 * RAMP_RUNS_PER_SECOND
        runtime.limiter.release()
        assert start_all() == 1 + 2 * RAMP_RUNS_PER_SECOND, "a run that ends is replaced at once"
        clock.now += RAMP_SECONDS
        assert start_all() == 50


async def test_runs_wait_for_a_bounded_time_and_one_scouts(tmp_path):
    clock, throttled = Clock(), True
    async with Runtime(settings_directory=tmp_path, runs_elsewhere=True, may_start=lambda: False) as runtime:
        wait = ProviderWait(runtime, lambda: throttled, 60, clock)
        assert [wait.may_start(), wait.may_start()] == [True, False]
        clock.now += SCOUT_SECONDS
        assert [wait.may_start(), wait.may_start()] == [True, False]
        run = asyncio.create_task(runtime.limiter.acquire())
        await settle()

        async def waits_for(seconds):
            for _ in range(int(4 * seconds)):
                clock.now += 0.25
                wait.tick()
            await settle()
            return not run.done()

        clock.now = max(clock.now, asyncio.get_running_loop().time()) + RAMP_SECONDS
        throttled = False
        assert await waits_for(100)
        throttled = True
        assert await waits_for(RATE_LIMIT_SECONDS / 2 - 1), "a short hold rejects no run"
        assert not await waits_for(1)
        with pytest.raises(RejectedError) as rejection:
            await run
        assert rejection.value.reason is RejectReason.RATE_LIMIT
        assert runtime.metrics.registry.get_sample_value("agent_provider_wait_seconds_total") == RATE_LIMIT_SECONDS / 2
        runtime.drain()
        assert all(wait.may_start() for _ in range(2))
