"""A mock of OpenAI's streamed chat completions. The prompt names a seed and a run, which determine every duration."""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import suppress
from typing import Any

from aiohttp import web

from benchmarks.live import plan

FIRST_TOKEN_SHARE = 0.3
STATUS = web.AppKey("status", list[int])
"""The history of the status that the load generator has set. The last one applies."""


def _event(**fields: Any) -> bytes:
    return f"data: {json.dumps({'object': 'chat.completion.chunk', 'model': 'mock', **fields})}\n\n".encode()


def _delta(delta: dict[str, Any], finish_reason: str | None = None) -> bytes:
    return _event(choices=[{"index": 0, "delta": delta, "finish_reason": finish_reason}])


def _last_delta(step: plan.Step, position: int) -> bytes:
    if step.tool_seconds is None:
        return _delta({"content": "in the documents."}, "stop")
    function = {"name": "search", "arguments": json.dumps({"seconds": step.tool_seconds})}
    call = {"index": 0, "id": f"call_{position}", "type": "function", "function": function}
    return _delta({"tool_calls": [call]}, "tool_calls")


def _failure(status: int) -> web.Response:
    if status == 429:
        error = {"message": "Rate limit reached", "type": "requests", "code": "rate_limit_exceeded"}
        return web.json_response({"error": error}, status=status, headers={"Retry-After": "2"})
    return web.json_response({"error": {"message": "Service unavailable", "type": "server_error"}}, status=status)


async def set_status(request: web.Request) -> web.Response:
    request.app[STATUS].append(await request.json())
    return web.Response()


async def chat(request: web.Request) -> web.StreamResponse:
    began = time.monotonic()
    if (status := request.app[STATUS][-1]) != 200:
        return _failure(status)
    messages = (await request.json())["messages"]
    seed, number = map(int, messages[0]["content"].split())
    position = sum(message["role"] == "tool" for message in messages)
    step = plan.steps(seed, number)[position]
    prompt_tokens = 900 * (position + 1)
    usage = {"prompt_tokens": prompt_tokens, "completion_tokens": 150, "total_tokens": prompt_tokens + 150}
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    with suppress(ConnectionError):
        await asyncio.sleep(FIRST_TOKEN_SHARE * step.model_seconds)
        await response.prepare(request)
        await response.write(_delta({"role": "assistant", "content": "The answer is "}))
        await asyncio.sleep(began + step.model_seconds - time.monotonic())
        await response.write_eof(_last_delta(step, position) + _event(choices=[], usage=usage) + b"data: [DONE]\n\n")
    return response


def application() -> web.Application:
    app = web.Application()
    app[STATUS] = [200]
    app.add_routes([web.post("/v1/chat/completions", chat), web.put("/status", set_status)])
    return app


if __name__ == "__main__":
    web.run_app(application(), port=8000, access_log=None, print=None, backlog=1024)
