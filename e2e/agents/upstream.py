"""A mock model provider for the reference agents, whose failure mode can change while it runs.

`python -m e2e.agents.upstream --port N` serves:

`POST /complete {"seconds": s}` responds after s seconds. So does `POST /v1/complete`.

`POST /v1/chat/completions` implements OpenAI's API, with or without streaming, and responds after `--answer-seconds`.
A stream then pauses for `--token-seconds` after each event.

`POST /v1/embeddings` responds after a twentieth of that time.

`PUT /mode {"mode": ..., "error_share": x, "slow_factor": x, "requests_per_second": x}` sets the failure mode.

`GET /stats` returns the number of calls and failures.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import signal
import time
from collections import Counter
from dataclasses import asdict, dataclass, fields
from typing import Any, Literal, get_args

from aiohttp import web

from e2e.agents import chat

ModeName = Literal["healthy", "slow", "failing", "rate_limited", "outage", "bad_gateway"]
FAIL_SECONDS = 1.0  # before the time scale; a failure is fast compared with a response
HANG_SECONDS = 600.0  # far longer than any client's timeout
SLOW_FACTOR_MAX = 1_000.0
REQUESTS_PER_SECOND = (0.001, 1_000_000.0)


@dataclass(frozen=True)
class Mode:
    """The provider's failure mode.

    Attributes:
        mode: `healthy` responds normally. `slow` takes slow_factor times as long. `failing` fails error_share of the
            calls, half with a fast 500 and half by never responding. `rate_limited` returns 429 immediately above
            requests_per_second. `outage` fails every call with a fast 503, and `bad_gateway` with a fast 502.
        error_share: Share of calls that fail in mode `failing`, from 0 to 1.
        slow_factor: Factor on the response time in mode `slow`.
        requests_per_second: The rate limit in mode `rate_limited`, with a burst of one second's worth.
    """

    mode: ModeName = "healthy"
    error_share: float = 1.0
    slow_factor: float = 4.0
    requests_per_second: float = 1.0

    @classmethod
    def parse(cls, document: Any) -> Mode:
        known = {each.name for each in fields(cls)}
        if not isinstance(document, dict) or not set(document) <= known:
            raise ValueError(f"expected an object with some of {sorted(known)}")
        mode = cls(**document)
        if mode.mode not in get_args(ModeName):
            raise ValueError(f"mode must be one of {', '.join(get_args(ModeName))}")
        numbers = (mode.error_share, mode.slow_factor, mode.requests_per_second)
        if any(isinstance(each, bool) or not isinstance(each, int | float) for each in numbers):
            raise ValueError("error_share, slow_factor and requests_per_second must be numbers")
        if not 0 <= mode.error_share <= 1:
            raise ValueError("error_share is from 0 to 1")
        if not 0 <= mode.slow_factor <= SLOW_FACTOR_MAX:
            raise ValueError(f"slow_factor is from 0 to {SLOW_FACTOR_MAX:g}")
        lowest, highest = REQUESTS_PER_SECOND
        if not lowest <= mode.requests_per_second <= highest:
            raise ValueError(f"requests_per_second is from {lowest:g} to {highest:g}")
        return mode


class TokenBucket:
    """A rate limiter with a burst of one second's worth of calls."""

    def __init__(self, rate: float) -> None:
        self._rate = rate
        self._tokens = max(1.0, rate)
        self._filled_at = time.monotonic()

    def take(self) -> bool:
        now = time.monotonic()
        self._tokens = min(max(1.0, self._rate), self._tokens + (now - self._filled_at) * self._rate)
        self._filled_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class Upstream:
    """The provider's state and its HTTP handlers."""

    def __init__(
        self, time_scale: float, seed: int | None = None, answer_seconds: float = 1.0, token_seconds: float = 0.0
    ) -> None:
        self._fail_seconds = FAIL_SECONDS * time_scale
        self._answer_seconds = answer_seconds * time_scale
        self._token_seconds = token_seconds * time_scale
        self._seed = seed
        self._in_flight = 0
        self._begin()

    def _begin(self) -> None:
        self._random = random.Random(self._seed)
        self._mode = Mode()
        self._bucket = TokenBucket(self._mode.requests_per_second)
        self._calls: Counter[str] = Counter()
        self._failed: Counter[str] = Counter()
        self._failed_by_kind: Counter[str] = Counter()

    def application(self) -> web.Application:
        application = web.Application()
        application.add_routes(
            [
                web.post("/complete", self.complete),
                web.post("/v1/complete", self.complete),
                web.post("/v1/chat/completions", self.chat),
                web.post("/v1/embeddings", self.embeddings),
                web.put("/mode", self.put_mode),
                web.get("/mode", self.get_mode),
                web.get("/stats", self.stats),
                web.post("/reset", self.reset),
            ]
        )
        return application

    async def complete(self, request: web.Request) -> web.Response:
        document = await _document(request)
        seconds = document.get("seconds") if isinstance(document, dict) else None
        if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds <= HANG_SECONDS:
            raise web.HTTPBadRequest(text=f'expected {{"seconds": number}}, from 0 to {HANG_SECONDS:g}')
        failure = await self._respond(seconds)
        return web.json_response({"text": "done", "seconds": seconds}) if failure is None else failure

    async def chat(self, request: web.Request) -> web.StreamResponse:
        document = await _document(request)
        if not isinstance(document, dict) or not document.get("messages"):
            raise web.HTTPBadRequest(text="expected an object with messages")
        if (failure := await self._respond(self._answer_seconds)) is not None:
            return failure
        if not document.get("stream"):
            return web.json_response(chat.completion(document))
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        began = time.monotonic()
        for number, event in enumerate(chat.chunks(document), 1):
            await response.write(event.encode())
            # A pause ends at a fixed time, so that the delays of a busy machine do not add up to a slower model.
            if (pause_seconds := began + number * self._token_seconds - time.monotonic()) > 0:
                await asyncio.sleep(pause_seconds)
        return response

    async def embeddings(self, request: web.Request) -> web.Response:
        document = await _document(request)
        if not isinstance(document, dict) or not document.get("input"):
            raise web.HTTPBadRequest(text="expected an object with input")
        failure = await self._respond(self._answer_seconds / 20)
        return web.json_response(chat.embedding(document)) if failure is None else failure

    async def _respond(self, seconds: float) -> web.Response | None:
        """Wait for the duration of a call and count it. Return an error response if the call fails."""
        mode = self._mode
        self._calls[mode.mode] += 1
        self._in_flight += 1
        try:
            return await self._simulate_call(mode, seconds)
        finally:
            self._in_flight -= 1

    async def _simulate_call(self, mode: Mode, seconds: float) -> web.Response | None:
        if mode.mode == "rate_limited" and not self._bucket.take():
            retry_after = str(max(1, round(1 / mode.requests_per_second)))
            return self._fail(mode, "429", 429, {"Retry-After": retry_after})
        if mode.mode in ("outage", "bad_gateway"):
            await asyncio.sleep(self._fail_seconds)
            return self._fail(mode, "5xx", 503 if mode.mode == "outage" else 502)
        if mode.mode == "failing" and self._random.random() < mode.error_share:
            if self._random.random() < 0.5:
                await asyncio.sleep(self._fail_seconds)
                return self._fail(mode, "5xx", 500)
            seconds = HANG_SECONDS
        if mode.mode == "slow":
            seconds *= mode.slow_factor
        try:
            await asyncio.sleep(seconds)
        except asyncio.CancelledError:
            self._fail(mode, "timeout", 504)  # the client gave up, so the call was wasted
            raise
        return None

    def _fail(self, mode: Mode, kind: str, status: int, headers: dict[str, str] | None = None) -> web.Response:
        self._failed[mode.mode] += 1
        self._failed_by_kind[kind] += 1
        return web.json_response({"error": kind}, status=status, headers=headers)

    async def put_mode(self, request: web.Request) -> web.Response:
        try:
            self._mode = Mode.parse(await _document(request))
        except ValueError as error:
            raise web.HTTPBadRequest(text=str(error)) from error
        self._bucket = TokenBucket(self._mode.requests_per_second)
        return web.json_response(asdict(self._mode))

    async def get_mode(self, _: web.Request) -> web.Response:
        return web.json_response(asdict(self._mode))

    async def reset(self, _: web.Request) -> web.Response:
        """Restore the initial state. Calls in progress continue."""
        self._begin()
        return web.json_response({})

    async def stats(self, _: web.Request) -> web.Response:
        """Return the calls and the failed calls since the start or the last reset."""
        return web.json_response(
            {
                "calls": self._calls.total(),
                "failed": self._failed.total(),
                "in_flight": self._in_flight,
                "by_mode": {
                    name: {"calls": self._calls[name], "failed": self._failed[name]} for name in get_args(ModeName)
                },
                "failed_by_kind": {kind: self._failed_by_kind[kind] for kind in ("429", "5xx", "timeout")},
            }
        )


async def _document(request: web.Request) -> Any:
    try:
        return json.loads(await request.read())
    except (ValueError, RecursionError) as error:
        raise web.HTTPBadRequest(text=f"not JSON: {error}") from error


async def serve(host: str, port: int, upstream: Upstream) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    # handler_cancellation: a call must end when its client disconnects.
    runner = web.AppRunner(upstream.application(), access_log=None, handler_cancellation=True, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, host, port, backlog=1024).start()
    await stop.wait()
    await runner.cleanup()


def main() -> None:
    parser = argparse.ArgumentParser(description="A mock model provider with injectable failures")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--time-scale", type=float, default=0.05, help="factor on the provider's own delays")
    parser.add_argument("--seed", type=int)
    parser.add_argument("--answer-seconds", type=float, default=1.0, help="chat completion time before scaling")
    parser.add_argument("--token-seconds", type=float, default=0.0, help="pause in a stream before scaling")
    arguments = parser.parse_args()
    upstream = Upstream(arguments.time_scale, arguments.seed, arguments.answer_seconds, arguments.token_seconds)
    asyncio.run(serve(arguments.host, arguments.port, upstream))


if __name__ == "__main__":
    main()
