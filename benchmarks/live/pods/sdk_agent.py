"""The agent of the outage. It makes the same calls as `agent`, but through the OpenAI SDK and its retries."""

from __future__ import annotations

import asyncio
import json
import os

import openai  # type: ignore[import-not-found]
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from benchmarks.live.pods.agent import IN_PROGRESS, Conversation, health, metrics

CLIENT = openai.AsyncOpenAI(api_key="mock", max_retries=int(os.environ.get("MAX_RETRIES", openai.DEFAULT_MAX_RETRIES)))


async def _call(conversation: Conversation) -> float | None:
    create = CLIENT.chat.completions.with_streaming_response.create
    async with create(**json.loads(conversation.request())) as response:
        return conversation.receive(await response.read())


async def run(request: Request) -> Response:
    conversation = Conversation((await request.json())["prompt"])
    with IN_PROGRESS.track_inprogress():
        try:
            while (tool_seconds := await _call(conversation)) is not None:  # noqa: ASYNC110 (a tool call, not polling)
                await asyncio.sleep(tool_seconds)
        except openai.APIError as error:
            return JSONResponse({"error": f"The model call failed: {error}"}, 502)
    return JSONResponse({"pod": os.environ.get("HOSTNAME", "")})


app = Starlette(routes=[Route("/run", run, methods=["POST"]), Route("/healthz", health), Route("/metrics", metrics)])
