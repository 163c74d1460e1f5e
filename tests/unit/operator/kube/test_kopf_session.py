"""kopf's own LIST needs few pages, and no page can exhaust the memory."""

from __future__ import annotations

import json
import logging
from collections.abc import AsyncIterator

import aiohttp
import kopf
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from kopf._cogs.clients.auth import vault_var
from kopf._cogs.clients.fetching import fetch_objs
from kopf._cogs.structs.credentials import Vault

from agentscaler.kube.watch.kopf_session import MIN_PAGE_OBJECTS, PAGE_BYTES, Session
from agentscaler.kube.watch.kopf_settings import settings


class Server:
    """Serves pages of objects with the given sizes. `failures` has a status by the number of the request."""

    def __init__(self) -> None:
        self.sizes: list[int] = []
        self.limits: list[int] = []
        self.failures: dict[int, int] = {}
        self.url = ""

    async def page(self, request: web.Request) -> web.Response:
        start, limit = int(request.query.get("continue", 0)), int(request.query["limit"])
        self.limits.append(limit)
        if status := self.failures.get(len(self.limits)):
            return web.json_response({}, status=status)
        end = min(start + limit, len(self.sizes))
        items = [{"number": number, "text": "x" * self.sizes[number]} for number in range(start, end)]
        metadata = {"resourceVersion": "1", "continue": str(end) if end < len(self.sizes) else ""}
        response = web.json_response({"items": items, "metadata": metadata})
        response.enable_compression()  # As the API server does. The limit must hold for the decompressed page.
        return response

    async def listed(self) -> list[list[dict]]:
        """List as kopf does, and return the objects that were passed on for each page."""
        pages: list[list[dict]] = []
        items: list[dict] = []
        vault = Vault({"login": Session.of(kopf.ConnectionInfo(server=self.url), items.append)})
        vault_var.set(vault)
        kopf_settings = settings()
        kopf_settings.networking.error_backoffs = [0]
        resource = kopf.Resource("agentscaler.dev", "v1alpha1", "agentdeployments")
        try:
            found = fetch_objs(settings=kopf_settings, resource=resource, namespace=None, logger=logging.getLogger())
            async for for_kopf, version in found:
                assert (for_kopf, version) == ([], "1")
                pages.append(items.copy())
                items.clear()
        finally:
            await vault.close()
        assert [each["number"] for page in pages for each in page] == list(range(len(self.sizes)))
        return pages


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    server, app = Server(), web.Application()
    app.router.add_get("/{path:.*}", server.page)
    async with TestServer(app) as running:
        server.url = str(running.make_url(""))
        yield server


async def test_ordinary_objects_need_few_requests(server: Server) -> None:
    server.sizes = [10_000] * 1000
    await server.listed()
    assert len(server.limits) <= 13


async def test_large_objects_among_small_ones_are_decoded_in_small_pages(server: Server) -> None:
    server.sizes = [100] * 100 + [900_000] * 10 + [100] * 1000
    pages = await server.listed()
    assert all(len(page) <= MIN_PAGE_OBJECTS or len(json.dumps(page)) <= 2 * PAGE_BYTES for page in pages)
    assert server.limits[-1] == 256, "the pages grow again"


async def test_a_failed_page_is_repeated_in_the_smallest_size(server: Server) -> None:
    server.sizes, server.failures = [100] * 100, {3: 504}
    await server.listed()
    assert server.limits[:5] == [4, 16, 64, 4, 16]


async def test_an_expired_list_raises_the_error_after_which_kopf_lists_again(server: Server) -> None:
    server.sizes, server.failures = [100] * 100, {2: 410}
    with pytest.raises(aiohttp.ClientPayloadError):
        await server.listed()
