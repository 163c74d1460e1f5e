"""The egress proxy keeps calls for Azure OpenAI away from OpenAI's public API."""

from __future__ import annotations

import pytest
from aiohttp import ClientSession

from harness.process import free_port
from tests.support.gate.egress import Provider, provider
from tests.support.gate.public_api import egress_proxy

__all__ = ["provider"]

AZURE_CALLS = [
    ("deployments/d/chat/completions", {}),
    ("responses?api-version=preview", {"Authorization": "Bearer entra-token"}),
    ("chat/completions", {"Api-Key": "azure-key"}),
]


async def post(upstream: str, public_port: int, path: str, headers: dict[str, str]) -> tuple[int, str]:
    async with (
        egress_proxy([f"openai={upstream}"], public_port=public_port) as url,
        ClientSession() as session,
        session.post(f"{url}/openai/v1/{path}", json={}, headers=headers) as response,
    ):
        return response.status, await response.text()


@pytest.mark.parametrize("version", ["", "/v1"], ids=["assumed", "stated"])
@pytest.mark.parametrize(("path", "headers"), AZURE_CALLS)
async def test_the_public_api_gets_no_azure_call(provider: Provider, version: str, path: str, headers: dict) -> None:
    status, text = await post(f"http://127.0.0.1:{provider.port}{version}", provider.port, path, headers)
    assert (status, provider.seen) == (400, [])
    assert "replace openai with AZURE_OPENAI_ENDPOINT" in text


@pytest.mark.parametrize(("path", "headers"), AZURE_CALLS)
async def test_any_other_url_gets_azure_calls(provider: Provider, path: str, headers: dict) -> None:
    status, _ = await post(f"http://127.0.0.1:{provider.port}", free_port(), path, headers)
    assert (status, len(provider.seen)) == (200, 1)


@pytest.mark.parametrize(
    ("path", "headers"),
    [
        ("chat/completions", {"Authorization": "Bearer token"}),
        ("chat/completions?api-version=1", {"Authorization": "Bearer sk-1", "api-key": "sk-1"}),
    ],
)
async def test_the_public_api_gets_its_own_calls(provider: Provider, path: str, headers: dict) -> None:
    status, _ = await post(f"http://127.0.0.1:{provider.port}", provider.port, path, headers)
    assert (status, len(provider.seen)) == (200, 1)
