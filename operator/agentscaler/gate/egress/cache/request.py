"""Decides from a request whether it may be cached, and under which key."""

from __future__ import annotations

import hashlib
import math
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Self

from agentscaler.gate.egress.cache.json_members import members
from agentscaler_runtime.target import Operation

_HASH_KEY: Final = os.urandom(32)
_PER_REQUEST_HEADER: Final = re.compile(
    r"host|connection|keep-alive|content-length|transfer-encoding|expect|accept-encoding|cache-control|pragma|date"
    r"|user-agent|x-stainless-.*|x-goog-api-client|x-server-timeout|idempotency-key|(x-(ms-)?(client-)?)?request-id"
    r"|x-correlation-id|traceparent|tracestate|baggage|b3|x-b3-.*|x-datadog-.*|sentry-trace|langsmith-trace"
    r"|x-amzn-trace-id|x-cloud-trace-context|uber-trace-id",
    re.IGNORECASE,
)
"""Headers that cannot change a response. All others are in the key, because any of them may hold a credential."""

_STATE: Final = frozenset({b"background", b"conversation", b"container"})
"""With these members, a call changes state at the provider, so it must always be sent."""
_TOOLS: Final = frozenset(
    {b"tools", b"functions", b"mcp_servers", b"data_sources", b"plugins", b"cachedContent", b"cached_content"}
)
"""Members that offer tools. Google's cached content can contain them."""
_TOOLS_IF_OBJECT: Final = frozenset({b"web_search_options", b"search_parameters", b"prompt"})
"""An empty object turns on web search. A prompt object refers to a stored template, which can contain tools."""
_SAMPLING: Final = frozenset({b"generationConfig", b"generation_config", b"options"})
"""The objects in which Google's and Ollama's APIs expect the temperature."""
_TEMPERATURE: Final = b"temperature"
_NAMES: Final = _STATE | _TOOLS | _TOOLS_IF_OBJECT | _SAMPLING | {_TEMPERATURE}
_ZERO: Final = re.compile(rb"-?0(\.0+)?([eE][+-]?[0-9]+)?\s*[,}]")
_UNSET: Final = re.compile(rb"null|false|\[\s*\]")


class Scope(StrEnum):
    """The calls that are cached."""

    DETERMINISTIC = "deterministic"
    """Embeddings, and generation with temperature 0 and no tools."""
    ALL = "all"
    """Embeddings and all generation."""


@dataclass(frozen=True, slots=True)
class Directives:
    """The caching instructions in a message's headers (RFC 9111, section 5.2).

    Attributes:
        no_store: The response must not be stored.
        max_age_seconds: The client accepts only a younger stored response. It is 0 for `no-cache`.
    """

    no_store: bool
    max_age_seconds: float

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> Self:
        """Parse all `Cache-Control` and `Pragma` headers."""
        text = ",".join(value.lower() for name, value in headers.items() if name.lower() in ("cache-control", "pragma"))
        specified = dict(each.strip().partition("=")[::2] for each in text.split(","))
        max_age = "0" if "no-cache" in specified else specified.get("max-age")
        if max_age is None:
            return cls("no-store" in specified, math.inf)
        digits = re.fullmatch(r'"?([0-9]+)"?', max_age)
        return cls("no-store" in specified, float(digits[1]) if digits else 0.0)


def is_cacheable(operation: Operation, body: bytes | bytearray, scope: Scope) -> bool:
    """Return whether a call may be answered with the response to an identical call."""
    if operation is not Operation.GENERATION:
        return operation is Operation.EMBEDDING
    document = members(body, _NAMES)
    if document is None:
        return False
    specified = {name: at for name, at in document[0].items() if not _UNSET.match(body, at)}
    if specified.keys() & _STATE:
        return False
    if scope is Scope.ALL:
        return True
    if specified.keys() & _TOOLS or any(
        body.startswith(b"{", specified[name]) for name in specified.keys() & _TOOLS_IF_OBJECT
    ):
        return False
    nested = [found[0] for name in specified.keys() & _SAMPLING if (found := members(body, _NAMES, specified[name]))]
    temperatures = [each[_TEMPERATURE] for each in (specified, *nested) if _TEMPERATURE in each]
    return bool(temperatures) and all(_ZERO.match(body, at) for at in temperatures)


def cache_key(provider: str, url: str, headers: Mapping[str, str], body: bytes | bytearray) -> bytes:
    """Return a keyed hash of a call. Neither the credential nor the prompt can be recovered from it."""
    relevant = [(name.lower(), value) for name, value in headers.items() if not _PER_REQUEST_HEADER.fullmatch(name)]
    relevant.sort(key=lambda header: header[0])  # the order of a repeated header's values can matter
    digest = hashlib.blake2b(ascii((provider, url, relevant)).encode() + b"\n", key=_HASH_KEY, digest_size=32)
    digest.update(body)
    return digest.digest()
