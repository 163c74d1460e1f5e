import asyncio
import json
from contextlib import suppress
from pathlib import Path

import pytest

from agentscaler_runtime import (
    BreakerState,
    CircuitBreakerSettings,
    CircuitOpenError,
    ProviderSettings,
    RejectedError,
    Runtime,
    Settings,
    UpstreamErrorKind,
)
from clients.python.tests.support import sample, settle, until

pytestmark = pytest.mark.clock("virtual")

BREAKER = CircuitBreakerSettings(
    minimum_number_of_calls=2, wait_duration_in_open_state_seconds=1, permitted_calls_in_half_open_state=1
)


def runtime_in(directory: Path, calls: int = 100) -> Runtime:
    settings = Settings(circuit_breaker=BREAKER, providers=ProviderSettings(max_concurrent_calls=calls))
    return Runtime(settings_directory=directory, defaults=settings)


async def fail(runtime: Runtime, name: str) -> None:
    for _ in range(2):
        async with runtime.provider(name).call() as call:
            call.answered(503)
    assert runtime.provider(name).state is BreakerState.OPEN


async def test_calls_wait_for_an_open_breaker_and_one_becomes_the_trial(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        provider = runtime.provider("one")
        assert provider is runtime.provider("one")
        running = peak = 0
        trial_may_end = asyncio.Event()

        async def work() -> None:
            nonlocal running, peak
            async with provider.call(hold_seconds=30) as call:
                running += 1
                peak = max(peak, running)
                await trial_may_end.wait()
                call.answered(200)
                running -= 1

        async with runtime.run():  # Admitted before the outage. Its calls have no run context.
            await fail(runtime, "one")
            held = [asyncio.create_task(work()) for _ in range(5)]
            await settle()
            assert (provider.held, running) == (5, 0)
            await until(lambda: running, "the open wait ends")
            await settle()
            assert (peak, provider.held, provider.state) == (1, 4, BreakerState.HALF_OPEN)
            trial_may_end.set()
            await asyncio.gather(*held)
        assert (provider.state, provider.held) == (BreakerState.CLOSED, 0)
        assert sample(runtime.metrics, "agent_upstream_calls_total", outcome="success") == 5
        assert sample(runtime.metrics, "agent_upstream_errors_total", kind="5xx") == 2


async def test_a_provider_is_failing_between_attempts_and_briefly_after_the_last_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with runtime_in(tmp_path) as runtime:
        provider = runtime.provider("one")
        await fail(runtime, "one")
        assert (provider.is_failing, runtime.provider("other").is_failing) == (True, False)
        monkeypatch.setattr("agentscaler_runtime.provider._NEXT_CALL_SECONDS", 0.0)
        assert not provider.is_failing
        pause = asyncio.create_task(provider.pause(600))
        await settle()
        assert provider.is_failing
        pause.cancel()
        await asyncio.wait([pause])
        assert not provider.is_failing


async def test_slow_trial_call_delays_the_others_only_briefly(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agentscaler_runtime.provider._SLOW_SECONDS", 0.2)
    async with runtime_in(tmp_path) as runtime:
        provider = runtime.provider("one")
        await fail(runtime, "one")
        begun: list[int] = []
        responses = [asyncio.Event(), asyncio.Event()]

        async def work(number: int) -> None:
            async with provider.call(hold_seconds=30) as call:
                begun.append(number)
                await responses[number].wait()
                call.answered(200)

        calls = [asyncio.create_task(work(number)) for number in range(2)]
        await until(lambda: begun == [0, 1], "another trial starts during the slow one")
        responses[1].set()
        await until(lambda: provider.state is BreakerState.CLOSED, "its answer closes the breaker")
        responses[0].set()
        await calls[0]


async def test_call_is_rejected_after_its_hold_time(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        await fail(runtime, "one")
        for seconds in (0, 0.1):
            with pytest.raises(CircuitOpenError) as refused:
                async with runtime.provider("one").call(hold_seconds=seconds):
                    pytest.fail("nothing may be sent")
            assert 0 < refused.value.retry_after_seconds <= 1
        assert runtime.provider("one").held == 0


async def test_new_runs_are_rejected_only_for_providers_that_runs_use(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        await fail(runtime, "outside runs")
        async with runtime.run():
            assert sample(runtime.metrics, "agent_breaker_state") == BreakerState.OPEN
            assert runtime.breaker.state is runtime.provider("another").state is BreakerState.CLOSED
            await fail(runtime, "of a run")
        with pytest.raises(RejectedError) as refused:
            async with runtime.run():
                pytest.fail("it could make no call")
        assert refused.value.reason == "breaker"
        await until(lambda: runtime.provider("of a run").state is BreakerState.HALF_OPEN, "the open wait ends")
        async with runtime.run(), runtime.provider("of a run").call():
            pass
        assert runtime.provider("of a run").state is BreakerState.CLOSED


async def test_call_outcome_follows_its_status_or_exception(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        provider = runtime.provider("one")
        for status, error, outcome in (
            (None, None, "success"),
            (200, None, "success"),
            (404, None, None),
            (429, None, UpstreamErrorKind.RATE_LIMITED),
            (None, TimeoutError, UpstreamErrorKind.TIMEOUT),
            (None, ValueError, None),
            (None, asyncio.CancelledError, None),
            (200, asyncio.CancelledError, "success"),  # A client may stop reading a stream at its last event.
            (200, ConnectionError, UpstreamErrorKind.SERVER_ERROR),  # the stream was cut
        ):
            with suppress(BaseException):
                async with provider.call(hold_seconds=10) as call:
                    if status is not None:
                        call.answered(status)
                    if error is not None:
                        raise error
            assert call.outcome == outcome, (status, error)
        assert sample(runtime.metrics, "agent_upstream_calls_total", outcome="success") == 3
        assert sample(runtime.metrics, "agent_upstream_calls_total", outcome="failure") == 3


async def test_retry_delay_depends_on_status_and_headers(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        provider = runtime.provider("one")
        assert [provider.pause_seconds(attempt, None, {}) for attempt in (0, 1, 2, 30)] == [0.5, 1, 2, 2]
        assert provider.pause_seconds(0, 503, {"Retry-After": "20"}) == 20
        assert provider.pause_seconds(1, 503, {"Retry-After": "0"}) == 1  # never retried without a delay
        assert provider.pause_seconds(0, 529, {"Retry-After": "Fri, 31 Dec 1999 23:59:59 GMT"}) == 0.5
        assert provider.pause_seconds(0, 503, {"x-should-retry": "false"}) is None
        statuses = (200, 400, 429, 500)
        assert [provider.pause_seconds(0, status, {}) for status in statuses] == [None] * 4
        await fail(runtime, "one")
        assert [provider.pause_seconds(0, status, {}) for status in statuses] == [None, None, None, 0.5]


async def test_call_limit_is_shared_by_all_providers_in_fifo_order(tmp_path: Path) -> None:
    async with runtime_in(tmp_path, calls=2) as runtime:
        begun: list[int] = []
        may_end = asyncio.Semaphore(0)

        async def work(number: int) -> None:
            async with runtime.provider(f"{number % 2}").call(hold_seconds=0):
                begun.append(number)
                await may_end.acquire()

        calls = [asyncio.create_task(work(number)) for number in range(8)]
        await settle()
        assert begun == [0, 1]
        calls[2].cancel()
        (tmp_path / "tuning.json").write_text(json.dumps({"generation": 1, "providers": {"maxConcurrentCalls": 4}}))
        await until(lambda: runtime.applied_generation == 1, "the file is applied")
        await settle()
        # Calls that are admitted at the same moment can resume in any order, so the others are admitted one by one.
        assert sorted(begun) == [0, 1, 3, 4]
        for _ in range(7):
            may_end.release()
            await settle()
        await asyncio.gather(*calls, return_exceptions=True)
        assert begun[4:] == [5, 6, 7]


async def test_unavailable_provider_does_not_delay_calls_to_another(tmp_path: Path) -> None:
    async with runtime_in(tmp_path, calls=1) as runtime:
        await fail(runtime, "away")

        async def held() -> None:
            async with runtime.provider("away").call():
                pass

        waits = asyncio.create_task(held())
        await settle()
        async with runtime.provider("there").call(hold_seconds=0):
            assert (runtime.provider("away").held, runtime.provider("there").held) == (1, 0)
        await waits


async def test_settings_file_applies_to_all_breakers(tmp_path: Path) -> None:
    async with runtime_in(tmp_path) as runtime:
        await fail(runtime, "one")
        wait = {"waitDurationInOpenStateSeconds": 3600}
        (tmp_path / "tuning.json").write_text(json.dumps({"generation": 1, "circuitBreaker": wait}))
        await until(lambda: runtime.applied_generation == 1, "the file is applied")
        for name in ("one", "made later"):
            await fail(runtime, name) if name != "one" else None
            with pytest.raises(CircuitOpenError) as refused:
                async with runtime.provider(name).call(hold_seconds=0):
                    pytest.fail("it is open")
            assert refused.value.retry_after_seconds > 3000
