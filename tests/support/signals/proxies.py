"""Proxies for a real Prometheus that imitate the restrictions of other servers and proxies."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aiohttp import ClientSession, web

Form = dict[str, str]
Refusal = Callable[[Mapping[str, str], Form], web.Response | None]
"""Given the URL's parameters and the form, return a rejection or None. It may modify the form."""


@dataclass
class Proxy:
    """Forwards queries to a Prometheus unless its rule rejects them."""

    upstream: str
    rule: Refusal
    url: str = ""
    seen: list[tuple[dict[str, str], Form, int]] = field(default_factory=list)
    """(parameters in the URL, form, status) of each request."""
    delay: Callable[[Form], Awaitable[None]] | None = None
    """Awaited before each query is forwarded."""

    async def handle(self, request: web.Request) -> web.Response:
        form = {key: str(value) for key, value in (await request.post()).items()}
        sent = dict(form)
        response = self.rule(request.query, form)
        if self.delay is not None:
            await self.delay(form)
        if response is None:
            async with (
                ClientSession() as session,
                session.post(
                    f"{self.upstream}{request.path}", params=dict(request.query), data=form
                ) as upstream_response,
            ):
                response = web.Response(
                    status=upstream_response.status,
                    body=await upstream_response.read(),
                    content_type="application/json",
                    charset="utf-8",
                )
        self.seen.append((dict(request.query), sent, response.status))
        return response


@asynccontextmanager
async def in_front_of(upstream: str, rule: Refusal) -> AsyncIterator[Proxy]:
    """Run a proxy on the loopback interface."""
    proxy = Proxy(upstream, rule)
    application = web.Application(client_max_size=2**24)
    application.router.add_post("/{path:.*}", proxy.handle)
    runner = web.AppRunner(application)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    proxy.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield proxy
    await runner.cleanup()


def tenancy(url: Mapping[str, str], _: Form) -> web.Response | None:
    """Imitate OpenShift's tenancy port, where kube-rbac-proxy reads the namespace only from the URL."""
    if url.get("namespace"):
        return None
    return web.Response(status=400, text="Bad Request. The request or configuration is malformed.\n")


class VictoriaMetrics:
    """Imitates the errors of VictoriaMetrics 1.79, and its default of evaluating queries 30 s in the past."""

    unknown = re.compile(r"\b(histogram_count|histogram_sum|histogram_fraction)\(")
    longest = 16_384
    offset_seconds = 30.0

    def __call__(self, _: Mapping[str, str], form: Form) -> web.Response | None:
        query = form["query"]
        if len(query.encode()) > self.longest:
            return self._refusal(
                f"too long query; got {len(query)} bytes; mustn't exceed `-search.maxQueryLen={self.longest}` bytes",
                400,
            )
        place = f"error when executing query={query!r} for (time={time.time():.0f}000, step=300000): "
        if found := self.unknown.search(query):
            return self._refusal(f'{place}unknown func "{found[1]}"')
        if self._is_quoted(query):
            return self._refusal(f'{place}labelFilterExpr: unexpected token; want "ident"')
        at = float(form.get("time", "0"))
        if form.get("nocache") != "1" and abs(time.time() - at) < self.offset_seconds:
            form["time"] = f"{time.time() - self.offset_seconds:.3f}"
        return None

    def _is_quoted(self, query: str) -> bool:
        """Return whether a metric or label name is quoted. Quoted function arguments are allowed."""
        selectors = re.findall(r"\{[^{}]*\}|by \([^()]*\)", query)
        return any(re.search(r'[{,(]\s*"', selector) for selector in selectors)

    @staticmethod
    def _refusal(text: str, status: int = 422) -> web.Response:
        return web.json_response({"status": "error", "errorType": str(status), "error": text}, status=status)
