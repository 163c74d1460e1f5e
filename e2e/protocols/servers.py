"""Agents built as their SDKs' tutorials build them. Usage: servers.py KIND PORT."""

import shutil
import sys
from pathlib import Path

import uvicorn
from job import job

KIND, PORT = sys.argv[1], int(sys.argv[2])
APPS = Path(__file__).with_name("apps")
"""The agents of servers that load them from a directory. These servers also write there, so they get a copy."""


def serve_mcp() -> None:
    from mcp.server.mcpserver import Context, MCPServer
    from pydantic import BaseModel

    server = MCPServer("jobs")

    class Reply(BaseModel):
        text: str

    @server.tool()
    async def work(name: str) -> str:
        return await job(name)

    @server.tool()
    async def ask(name: str, ctx: Context) -> str:
        await job(name)
        return (await ctx.elicit(name, Reply)).data.text

    uvicorn.run(server.sse_app() if KIND == "mcp-sse" else server.streamable_http_app(), port=PORT)


def serve_stateless_mcp() -> None:
    """Ask the user without a session. The SDK seals the state of the call with a key that only this process has."""
    from mcp.server.mcpserver import Context, MCPServer
    from mcp.types import ElicitRequest, ElicitRequestFormParams, InputRequiredResult

    server = MCPServer("questions")

    @server.tool()
    async def ask(name: str, ctx: Context) -> str | InputRequiredResult:
        if ctx.input_responses:
            return f"{ctx.input_responses['reply'].content['text']} {ctx.request_state}"
        schema = {"type": "object", "properties": {"text": {"type": "string"}}}
        question = ElicitRequest(params=ElicitRequestFormParams(message=name, requested_schema=schema))
        return InputRequiredResult(input_requests={"reply": question}, request_state=name)

    uvicorn.run(server.streamable_http_app(), port=PORT)


def serve_a2a() -> None:
    from a2a.helpers.proto_helpers import new_task_from_user_message
    from a2a.server.agent_execution import AgentExecutor, RequestContext
    from a2a.server.events import EventQueue
    from a2a.server.request_handlers import DefaultRequestHandler
    from a2a.server.routes import create_jsonrpc_routes, create_rest_routes
    from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
    from a2a.types import AgentCapabilities, AgentCard
    from starlette.applications import Starlette

    class Executor(AgentExecutor):
        async def execute(self, context: RequestContext, event_queue: EventQueue) -> None:
            await event_queue.enqueue_event(new_task_from_user_message(context.message))
            task = TaskUpdater(event_queue, context.task_id, context.context_id)
            await task.start_work()
            await job(context.get_user_input())
            await task.complete()

        async def cancel(self, context: RequestContext, event_queue: EventQueue) -> None:
            await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()

    card = AgentCard(name="jobs", capabilities=AgentCapabilities(streaming=True))
    handler = DefaultRequestHandler(Executor(), InMemoryTaskStore(), card)
    uvicorn.run(Starlette(routes=[*create_jsonrpc_routes(handler, "/"), *create_rest_routes(handler)]), port=PORT)


def serve_gradio() -> None:
    import gradio as gr

    gr.Interface(job, "text", "text", api_name="job", concurrency_limit=None).launch(server_port=PORT)


def serve_adk() -> None:
    from google.adk.cli import main

    main(["api_server", f"--port={PORT}", "--no-reload", shutil.copytree(APPS, f"apps-{PORT}")])


def serve_langgraph() -> None:
    from langgraph_cli.cli import cli

    shutil.copytree(APPS, ".", dirs_exist_ok=True)
    cli(["dev", f"--port={PORT}", "--no-browser", "--no-reload", "--n-jobs-per-worker=32"])


def serve_socketio() -> None:
    import socketio

    server = socketio.AsyncServer(async_mode="asgi")

    @server.event
    async def work(_sid: str, name: str, prompt: str) -> tuple[str, str]:
        return await job(name), prompt

    uvicorn.run(socketio.ASGIApp(server), port=PORT)


def serve_event_source() -> None:
    """Serve runs over GET with four slots, and an idle stream. Further runs wait silently after their headers."""
    import asyncio
    import time
    from collections.abc import AsyncIterator

    from fastapi import FastAPI
    from sse_starlette import EventSourceResponse

    app = FastAPI()
    slots = asyncio.Semaphore(4)

    @app.get("/chat")
    async def chat(name: str) -> EventSourceResponse:
        async def events() -> AsyncIterator[dict[str, str]]:
            async with slots:
                if name != "first":
                    await job(name)
                for _ in range(15):
                    await asyncio.sleep(0.1)
                    yield {"data": "hi"}
            yield {"event": "done", "data": name}

        return EventSourceResponse(events(), ping=1)

    @app.get("/notifications")
    async def notifications() -> EventSourceResponse:
        async def events() -> AsyncIterator[dict[str, str]]:
            yield {"event": "connected", "data": "{}"}
            while True:
                await asyncio.sleep(1)
                yield {"event": "heartbeat", "data": str(time.time())}

        return EventSourceResponse(events(), ping=1)

    uvicorn.run(app, port=PORT)


SERVERS = {
    "event-source": serve_event_source,
    "mcp": serve_mcp,
    "mcp-sse": serve_mcp,
    "mcp-stateless": serve_stateless_mcp,
    "a2a": serve_a2a,
    "gradio": serve_gradio,
    "adk": serve_adk,
    "langgraph": serve_langgraph,
    "socketio": serve_socketio,
}
SERVERS[KIND]()
