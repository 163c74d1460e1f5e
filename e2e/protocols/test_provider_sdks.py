"""The Node SDKs of Google and OpenAI work through the egress proxy with nothing but their base URL variable."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from e2e.protocols.stacks import install_node_project
from harness.process import free_port
from tests.support.gate.egress import EgressGate, Provider, provider, status, well
from tests.support.gate.stage import until

__all__ = ["provider"]

FILE_BYTES = 9 * 2**20
"""Two chunks of @google/genai."""

Client = Callable[..., Awaitable[str]]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """The command that runs a client."""
    directory = tmp_path_factory.mktemp("sdks") / "node"
    return [install_node_project("node", directory), directory / "clients.mjs"]


@pytest.fixture(params=["", "/gemini"], ids=["direct", "gateway"])
def base_path(request: pytest.FixtureRequest) -> str:
    """The path of Google's base URL."""
    return str(request.param)


@pytest.fixture
async def client(tmp_path: Path, node: list[Path], provider: Provider, base_path: str) -> AsyncIterator[Client]:
    gate = EgressGate(tmp_path, provider.port, f"--provider=google=http://127.0.0.1:{provider.port}{base_path}")
    urls = {"GOOGLE_GEMINI_BASE_URL": f"{gate.egress_url}/google", "OPENAI_BASE_URL": f"{gate.egress_url}/openai/v1"}

    async def run(*arguments: object) -> str:
        process = await asyncio.create_subprocess_exec(
            *node, *map(str, arguments), env={"PATH": os.environ["PATH"], **urls}, stdout=subprocess.PIPE
        )
        return (await process.communicate())[0].decode().strip()

    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/livez", 200)
        yield run
    finally:
        gate.process.stop()


async def test_gemini_upload(client: Client, provider: Provider, base_path: str, tmp_path: Path) -> None:
    """A gateway passes on Google's upload URL, which names another server. The SDK sends the file to the gateway."""
    upload_url = f"http://127.0.0.1:{free_port() if base_path else provider.port}/upload/v1beta/files?upload_id=a%2Fb"

    async def respond(request: web.Request) -> web.StreamResponse:
        command = request.headers["X-Goog-Upload-Command"]
        if command == "start":
            return web.json_response({}, headers={"X-Goog-Upload-URL": upload_url})
        file = {"name": "files/a", "sizeBytes": str(sum(len(body) for _, body in provider.seen[1:]))}
        state = "final" if "finalize" in command else "active"
        return web.json_response({"file": file}, headers={"X-Goog-Upload-Status": state})

    provider.answers = [respond] * 3
    (tmp_path / "file.txt").write_bytes(bytes(FILE_BYTES))
    assert await client("upload", tmp_path / "file.txt") == str(FILE_BYTES)
    chunk_path = "/upload/v1beta/files?upload_id=a%2Fb"
    assert [request.raw_path for request, _ in provider.seen] == [f"{base_path}/upload/v1beta/files", *[chunk_path] * 2]


@pytest.mark.parametrize("base_path", [""])
async def test_gemini_gets_the_providers_error_before_its_timeout(client: Client, provider: Provider) -> None:
    provider.answers = [status(503)] * 100
    assert await client("generate", 6000) == "503"
    assert len(provider.seen) > 1


@pytest.mark.parametrize("base_path", [""])
async def test_openai_retries_when_its_unstated_timeout_ends_a_hold(client: Client, provider: Provider) -> None:
    async def refuse_first_attempt(request: web.Request) -> web.StreamResponse:
        return await (status(503) if request.headers["X-Stainless-Retry-Count"] == "0" else well)(request)

    provider.answers = [refuse_first_attempt] * 100
    assert await client("chat", 3000) == "5"
    assert "X-Stainless-Timeout" not in provider.seen[0][0].headers
