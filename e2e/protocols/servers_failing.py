"""Agents whose prompt selects how a run ends. Usage: servers_failing.py KIND PORT MODEL_URL."""

import asyncio
import json
import sys
import uuid
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import uvicorn

KIND, PORT, MODEL_URL = sys.argv[1], int(sys.argv[2]), sys.argv[3]


def add_tools(server: Any, refusal: type[Exception]) -> None:
    @server.tool()
    def order(what: str) -> str:
        if what == "refuse":
            raise refusal("No order has the number 1.")
        if what.startswith("crash"):
            raise RuntimeError(what)
        if what == "time out":
            raise TimeoutError
        return "shipped"


def mcp_app() -> Any:
    from mcp.server.mcpserver import MCPServer
    from mcp.server.mcpserver.exceptions import ToolError

    server = MCPServer("orders")
    add_tools(server, ToolError)
    return server.streamable_http_app(stateless_http=True)


def fastmcp_app() -> Any:
    from fastmcp import FastMCP
    from fastmcp.exceptions import ToolError
    from fastmcp.server.middleware.error_handling import ErrorHandlingMiddleware

    server = FastMCP("orders")
    if KIND == "fastmcp-middleware":
        server.add_middleware(ErrorHandlingMiddleware(transform_errors=False))
    add_tools(server, ToolError)
    return server.http_app(stateless_http=True)


def a2a_app() -> Any:
    from a2a.helpers.proto_helpers import new_task_from_user_message
    from a2a.server.agent_execution import AgentExecutor, RequestContext
    from a2a.server.events import EventQueue
    from a2a.server.request_handlers import DefaultRequestHandler
    from a2a.server.routes import create_jsonrpc_routes
    from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
    from a2a.types import AgentCapabilities, AgentCard
    from starlette.applications import Starlette

    class Executor(AgentExecutor):
        async def execute(self, context: RequestContext, event_queue: EventQueue) -> None:
            await event_queue.enqueue_event(new_task_from_user_message(context.message))
            task = TaskUpdater(event_queue, context.task_id, context.context_id)
            await asyncio.sleep(0.05)
            await (task.failed() if context.get_user_input().startswith("fail") else task.complete())

        async def cancel(self, context: RequestContext, event_queue: EventQueue) -> None:
            await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()

    card = AgentCard(name="tasks", capabilities=AgentCapabilities(streaming=True))
    handler = DefaultRequestHandler(Executor(), InMemoryTaskStore(), card)
    return Starlette(routes=create_jsonrpc_routes(handler, "/", enable_v0_3_compat=True))


def adk_app() -> Any:
    from google.adk.cli.fast_api import get_fast_api_app

    agents = Path(__file__).with_name("adk_agents")
    services = {"session_service_uri": "memory://", "artifact_service_uri": "memory://"}
    return get_fast_api_app(agents_dir=str(agents), web=False, auto_create_session=True, **services)


def agno_app() -> Any:
    from agno.agent import Agent
    from agno.db.in_memory import InMemoryDb
    from agno.guardrails import PromptInjectionGuardrail
    from agno.models.openai import OpenAIChat
    from agno.os import AgentOS
    from agno.team import Team
    from agno.workflow import Step, Workflow
    from agno.workflow.types import HumanReview

    common = {"db": InMemoryDb(), "telemetry": False}
    model = OpenAIChat(id="m", base_url=MODEL_URL, api_key="dummy")
    agent = Agent(id="agent", model=model, pre_hooks=[PromptInjectionGuardrail()], **common)
    team = Team(id="team", model=model, members=[agent], pre_hooks=[PromptInjectionGuardrail()], **common)
    step = Step(name="answer", agent=agent, max_retries=0, human_review=HumanReview(on_error="fail"))
    workflow = Workflow(id="workflow", steps=[step], **common)
    skipping = Workflow(id="skipping", steps=[Step(name="answer", agent=agent, max_retries=0)], **common)
    return AgentOS(agents=[agent], teams=[team], workflows=[workflow, skipping], telemetry=False).get_app()


def aiecs_app() -> Any:
    from aiecs.domain.agent import AgentConfiguration, HybridAgent
    from aiecs.llm import OpenAIClient
    from aiecs.tools.base_tool import BaseTool
    from fastapi import FastAPI
    from fastapi.responses import StreamingResponse

    class Lookup(BaseTool):
        """Looks up a document."""

        def fetch(self, key: str) -> str:
            """Fetch the document with this key."""
            return key

    app = FastAPI()

    async def new_agent(iterations: int) -> HybridAgent:
        configuration = AgentConfiguration(llm_model="gpt-4o")
        tools = {"lookup": Lookup()}
        agent = HybridAgent(uuid.uuid4().hex, "clerk", OpenAIClient(), tools, configuration, max_iterations=iterations)
        await agent.initialize()
        return agent

    @app.post("/run")
    async def run(iterations: int) -> Any:
        return await (await new_agent(iterations)).execute_task({"description": "Find it."}, {})

    @app.post("/stream")
    async def stream(iterations: int) -> StreamingResponse:
        async def events() -> AsyncIterator[str]:
            async for event in (await new_agent(iterations)).execute_task_streaming({"description": "Find it."}, {}):
                yield f"data: {json.dumps(event, default=str)}\n\n"

        return StreamingResponse(events(), media_type="text/event-stream")

    return app


APPS = {
    "mcp": mcp_app,
    "fastmcp": fastmcp_app,
    "fastmcp-middleware": fastmcp_app,
    "a2a": a2a_app,
    "adk": adk_app,
    "agno": agno_app,
    "aiecs": aiecs_app,
}
uvicorn.run(APPS[KIND](), port=PORT)
