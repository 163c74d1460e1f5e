"""The line: the agent's calls go to its model providers through it, and wait while one is away."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self
from urllib.request import getproxies, proxy_bypass

from aiohttp import web
from yarl import URL

from agentscaler.gate.body import Body, Room
from agentscaler.gate.http import refusal, session
from agentscaler.gate.line_metrics import LineMetrics
from agentscaler.gate.provider_call import ProviderCall
from agentscaler_runtime import Provider, Runtime

PROVIDERS: Final = {
    "openai": URL("https://api.openai.com"),
    "anthropic": URL("https://api.anthropic.com"),
    "google": URL("https://generativelanguage.googleapis.com"),
}
_KEPT_SECONDS: Final = 4.0
"""Providers close idle connections, uvicorn, on which people serve models of their own, after five seconds: one that is
used again must be younger."""
_CONNECT_SECONDS: Final = 10.0


def parse_providers(texts: Iterable[str]) -> dict[str, URL]:
    """Read some `NAME=URL`.

    Raises:
        ValueError: One of them is none, or names a provider again.
    """
    providers: dict[str, URL] = {}
    for text in texts:
        name, _, address = text.partition("=")
        try:
            url = URL(address)
        except ValueError:
            url = URL()
        # The address may come out of a Secret: nothing of it is told.
        if not re.fullmatch(r"[\w.-]+", name):
            raise ValueError("The value must begin with a name. Use NAME=URL, such as openai=https://api.openai.com.")
        if url.scheme not in ("http", "https") or not url.host:
            raise ValueError(
                f"The URL of {name} is not valid. Use an HTTP or HTTPS URL, such as https://api.openai.com."
            )
        if url.user or url.query_string or url.fragment:
            raise ValueError(
                f"The URL of {name} must not contain credentials, a query or a fragment. "
                "The agent sends its API key with each call."
            )
        if name in providers:
            raise ValueError(f"The name {name} is used twice. Give each provider a unique name.")
        providers[name] = url
    return providers


@dataclass(frozen=True, slots=True)
class _Way:
    """To one provider."""

    provider: Provider
    url: URL
    proxy: str | None

    def to(self, path: str) -> URL:
        """The address of a path below the provider's name.

        The same ANTHROPIC_BASE_URL has two readings: Anthropic's own SDKs put `/v1` behind it, others expect it there.
        So it may come once, twice or not at all.
        """
        path = re.sub(r"^(v1/)+", "v1/", path)
        if self.provider.name == "anthropic" and not path.startswith("v1/"):
            path = f"v1/{path}"
        base = str(self.url).rstrip("/")
        return URL(f"{base}/{path.removeprefix('v1/') if base.endswith('/v1') else path}", encoded=True)


def _proxy(url: URL) -> str | None:
    """What HTTPS_PROXY, HTTP_PROXY and NO_PROXY ask for."""
    told = None if proxy_bypass(url.host or "") else getproxies().get(url.scheme)
    return told if told is None or "://" in told else f"http://{told}"


class Line:
    """Handles the agent's calls. Use it as an async context manager."""

    def __init__(self, runtime: Runtime, providers: Mapping[str, URL]) -> None:
        """Connect to nothing yet.

        Args:
            runtime: Has the providers' breakers, and knows whether runs go on.
            providers: Where each of them is. It is served below its name.
        """
        self._runtime = runtime
        self._ways = {name: _Way(runtime.provider(name), url, _proxy(url)) for name, url in providers.items()}
        self._metrics = LineMetrics(runtime.metrics.registry, [each.provider for each in self._ways.values()])
        self._room = Room()

    async def __aenter__(self) -> Self:
        self._session = session(kept_seconds=_KEPT_SECONDS, connect_seconds=_CONNECT_SECONDS)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._session.close()

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer a call: by its provider, or by a refusal after a wait."""
        name, _, path = request.raw_path.removeprefix("/").partition("/")
        way = self._ways.get(name)
        if way is None:
            return refusal(404, f"Unknown provider. The egress proxy serves only /{', /'.join(self._ways)}.", 1)
        if self._runtime.running == 0:
            self._metrics.outside_runs.inc()
        with Body(request, self._room) as body:
            await body.keep()
            return await ProviderCall(request, body, way.provider, self._metrics).answer(
                self._session, way.to(path), way.proxy
            )
