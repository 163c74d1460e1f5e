"""The egress proxy. It forwards the agent's calls to model providers and holds them during an outage."""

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
from agentscaler_runtime.target import Target

PROVIDERS: Final = {
    "openai": URL("https://api.openai.com"),
    "anthropic": URL("https://api.anthropic.com"),
    "google": URL("https://generativelanguage.googleapis.com"),
}
_KEPT_SECONDS: Final = 4.0
"""Maximum idle time of a reused connection. uvicorn, which often serves self-hosted models, closes it after 5 s."""
_CONNECT_SECONDS: Final = 10.0


def parse_providers(texts: Iterable[str]) -> dict[str, URL]:
    """Parse `NAME=URL` arguments.

    Raises:
        ValueError: An argument is invalid, or a name is used twice.
    """
    providers: dict[str, URL] = {}
    for text in texts:
        name, _, address = text.partition("=")
        try:
            url = URL(address)
        except ValueError:
            url = URL()
        # The URL may come from a Secret, so error messages never quote it.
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
    """The route to one provider."""

    provider: Provider
    url: URL
    proxy: str | None

    def to(self, path: str) -> URL:
        """Return the provider's URL for a path under the provider's name.

        Anthropic's SDKs append `/v1` to ANTHROPIC_BASE_URL, while other clients expect the variable to include it. The
        prefix can therefore arrive once, twice or not at all.
        """
        path = re.sub(r"^(v1/)+", "v1/", path)
        if self.provider.name == "anthropic" and not path.startswith("v1/"):
            path = f"v1/{path}"
        base = str(self.url).rstrip("/")
        return URL(f"{base}/{path.removeprefix('v1/') if base.endswith('/v1') else path}", encoded=True)


def _proxy(url: URL) -> str | None:
    """Return the proxy that HTTPS_PROXY, HTTP_PROXY and NO_PROXY select for a URL."""
    proxy = None if proxy_bypass(url.host or "") else getproxies().get(url.scheme)
    return proxy if proxy is None or "://" in proxy else f"http://{proxy}"


async def _target(request: web.BaseRequest, url: URL, body: Body) -> Target:
    content = b"".join([piece async for piece in body.pieces()]) if body.whole else b""
    return Target.of(request.method, url.raw_path_qs, request.headers, content)


class Line:
    """Handles the agent's provider calls. Use it as an async context manager."""

    def __init__(self, runtime: Runtime, providers: Mapping[str, URL]) -> None:
        """Set up the routes without connecting.

        Args:
            runtime: Holds the providers' circuit breakers and the number of runs in flight.
            providers: URLs by provider name. Each provider is served under `/NAME`.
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
        """Forward a call to its provider, or reject it after the hold time."""
        name, _, path = request.raw_path.removeprefix("/").partition("/")
        way = self._ways.get(name)
        if way is None:
            return refusal(404, f"Unknown provider. The egress proxy serves only /{', /'.join(self._ways)}.", 1)
        if self._runtime.running == 0:
            self._metrics.outside_runs.inc()
        with Body(request, self._room) as body:
            await body.keep()
            url = way.to(path)
            call = ProviderCall(request, body, way.provider, await _target(request, url, body), self._metrics)
            return await call.answer(self._session, url, way.proxy)
