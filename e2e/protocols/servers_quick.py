"""Services that answer quick requests on the port of their runs. Usage: servers_quick.py KIND PORT."""
# ruff: noqa: PLC0415 (each server imports only its own SDK)

import asyncio
import sys
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Annotated

import uvicorn
from fastapi import FastAPI, Form, Request, UploadFile
from fastapi.responses import JSONResponse, Response, StreamingResponse
from job import job
from starlette.applications import Starlette

KIND, PORT = sys.argv[1], int(sys.argv[2])


def mcp() -> Starlette:
    from mcp.extensions.skills.server import Skills
    from mcp.server.mcpserver import Context, MCPServer
    from mcp.types import ElicitRequest, ElicitRequestFormParams, InputRequiredResult

    Path("skills/refund").mkdir(parents=True)
    Path("skills/refund/SKILL.md").write_text("---\nname: refund\ndescription: Refund an order.\n---\nAsk first.\n")
    server = MCPServer("jobs", extensions=[Skills(Path("skills"))])
    server.tool()(job)

    @server.tool()
    @server.prompt()
    @server.resource("ui://lookup")
    async def lookup() -> str:
        return "sunny"

    @server.tool()
    async def book(ctx: Context) -> str | InputRequiredResult:
        if ctx.input_responses:
            return "booked"
        params = ElicitRequestFormParams(message="Sure?", requested_schema={"type": "object", "properties": {}})
        return InputRequiredResult(input_requests={"reply": ElicitRequest(params=params)}, request_state="asked")

    return server.streamable_http_app()


def agents() -> Starlette:
    """An agent of the OpenAI Agents SDK whose tools are an MCP server of the same service."""
    from agents import Agent, OpenAIChatCompletionsModel, Runner
    from agents.mcp import MCPServerStreamableHttp
    from openai import AsyncOpenAI

    app, model = mcp(), OpenAIChatCompletionsModel("mock", AsyncOpenAI())

    async def chat(request: Request) -> Response:
        body = await request.json()
        async with MCPServerStreamableHttp({"url": body["tools"]}) as tools:
            await job(body["prompt"])
            result = await Runner.run(Agent(name="assistant", model=model, mcp_servers=[tools]), body["prompt"])
        return JSONResponse(result.final_output)

    app.add_route("/chat", chat, ["POST"])
    return app


def fastmcp() -> Starlette:
    from fastmcp import FastMCP
    from fastmcp.server.auth.providers.in_memory import InMemoryOAuthProvider
    from mcp.server.auth.settings import ClientRegistrationOptions

    options = ClientRegistrationOptions(enabled=True)
    auth = InMemoryOAuthProvider(base_url=f"http://127.0.0.1:{PORT}", client_registration_options=options)
    return FastMCP("jobs", auth=auth, tools=[job]).http_app()


def chatkit() -> Starlette:
    from chatkit.server import ChatKitServer, StreamingResult
    from chatkit.store import Store
    from chatkit.types import Page, ProgressUpdateEvent, ThreadMetadata, UserMessageItem

    threads = {}

    class Threads(Store):
        async def save_thread(self, thread: ThreadMetadata, **_: object) -> None:
            threads[thread.id] = thread

        async def load_threads(self, **_: object) -> Page:
            return Page(data=list(threads.values()))

        async def ignore(self, *_: object, **__: object) -> None:
            pass

        load_thread = delete_thread = load_thread_items = add_thread_item = delete_thread_item = ignore
        save_item = load_item = save_attachment = load_attachment = delete_attachment = ignore

    class Server(ChatKitServer):
        async def respond(self, _thread: ThreadMetadata, message: UserMessageItem, _context: None) -> AsyncGenerator:
            yield ProgressUpdateEvent(text=await job(message.content[0].text))

    app, server = FastAPI(), Server(Threads())

    @app.post("/chatkit")
    async def endpoint(request: Request) -> Response:
        result = await server.process(await request.body(), None)
        if isinstance(result, StreamingResult):
            return StreamingResponse(result, media_type="text/event-stream")
        return Response(result.json, media_type="application/json")

    return app


def graphql() -> Starlette:
    import strawberry
    from strawberry.fastapi import GraphQLRouter

    @strawberry.type
    class Query:
        me: str = strawberry.field(resolver=lambda: "Ann")

    @strawberry.type
    class Mutation:
        ask: str = strawberry.mutation(resolver=job)

    @strawberry.type
    class Subscription:
        @strawberry.subscription
        async def inbox(self) -> AsyncGenerator[str, None]:
            yield "hello"
            yield await job("inbox")

    app, schema = FastAPI(), strawberry.Schema(Query, Mutation, Subscription)
    app.include_router(GraphQLRouter(schema, subscription_protocols=["multipart-subscription"]), prefix="/graphql")
    return app


def fastapi() -> Starlette:
    """A chat with two kinds of stop button, a login, records and uploads."""
    app, chats = FastAPI(), {}

    @app.post("/chat/{name}")
    async def chat(name: str) -> str:
        chats[name] = asyncio.create_task(job(name))
        await asyncio.wait([chats[name]])
        return "stopped" if chats[name].cancelled() else "finished"

    @app.post("/chat/{name}/stop")
    async def stop(name: str) -> bool:
        return chats[name].cancel()

    @app.post("/invocations")
    async def invoke(body: dict) -> str | bool:
        return await (stop if body.get("action") == "stop" else chat)(body["chat"])

    @app.post("/login")
    async def login(username: Annotated[str, Form()]) -> str:
        return username

    @app.post("/notes")
    async def create(note: dict) -> dict:
        return note

    @app.post("/files")
    async def upload(file: UploadFile) -> int:
        return len(await file.read())

    return app


def slack() -> Starlette:
    from slack_bolt.adapter.fastapi.async_handler import AsyncSlackRequestHandler
    from slack_bolt.async_app import AsyncApp
    from slack_bolt.authorization import AuthorizeResult

    async def authorize(team_id: str) -> AuthorizeResult:  # the default would call Slack
        return AuthorizeResult(enterprise_id=None, team_id=team_id, bot_token="token", bot_user_id="B")

    app, bolt = fastapi(), AsyncApp(signing_secret="secret", authorize=authorize)

    @bolt.event("app_mention")
    async def mention() -> None:
        pass

    app.add_route("/slack/events", AsyncSlackRequestHandler(bolt).handle, ["POST"])
    return app


def agno() -> Starlette:
    from agno.agent import Agent
    from agno.db.sqlite import SqliteDb
    from agno.models.openai import OpenAIChat
    from agno.os import AgentOS
    from agno.run.agent import RunInput

    async def hold(run_input: RunInput) -> None:
        await job(run_input.input_content)

    agent = Agent(id="jobs", model=OpenAIChat(), db=SqliteDb(db_file="agno.db"), pre_hooks=[hold], telemetry=False)
    return AgentOS(agents=[agent], telemetry=False).get_app()


uvicorn.run(globals()[KIND](), port=PORT)
