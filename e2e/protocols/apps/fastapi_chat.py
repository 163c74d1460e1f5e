"""An agent on FastAPI with an OpenAI-style stream. The prompt selects how its run ends."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from typing import Annotated

import uvicorn
from fastapi import BackgroundTasks, Body, FastAPI, Request
from fastapi.responses import StreamingResponse

app = FastAPI()


async def broken() -> None:
    await asyncio.sleep(0.05)
    raise RuntimeError("the database is down")


async def events(prompt: str) -> AsyncIterator[str]:
    yield f"data: {json.dumps({'choices': [{'delta': {'content': prompt}}]})}\n\n"
    await asyncio.sleep(2 if prompt == "slow" else 0.1)
    if prompt == "tear":
        await broken()
    if prompt == "fail":
        yield 'data: {"error": {"message": "overloaded", "type": "server_error"}}\n\n'
    yield "data: [DONE]\n\n"


@app.post("/chat")
async def chat(prompt: Annotated[str, Body(embed=True)], tasks: BackgroundTasks) -> StreamingResponse:
    if prompt == "raise":
        await broken()
    if prompt == "raise later":
        tasks.add_task(broken)
    return StreamingResponse(events(prompt), media_type="text/event-stream")


@app.get("/client")
async def client(request: Request) -> list[str]:
    return [request.client.host, request.url.scheme]


uvicorn.run(app, host=sys.argv[1], port=int(sys.argv[2]))
