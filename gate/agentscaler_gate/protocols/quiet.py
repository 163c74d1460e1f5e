"""Recognizes *quiet* requests, which neither wake a sleeping service nor keep a service awake. No I/O.

A service *sleeps* when the operator has scaled it to zero pods because it was not used. Probes, scrapes and the idle
streams of MCP clients arrive whether or not anyone uses the service. If they counted as use, it would never sleep.

Example: `GET /metrics` is quiet, and so is any GET from the user agent `kube-probe/1.33`. If the kubelet probes
`/healthz`, other clients' GETs of that path are quiet too. If it probes `/v1/models`, they are not.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final

from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_runtime import Runs
from agentscaler_runtime.json_rpc import Message, is_mcp

_MONITORS: Final = (
    *("kube-probe/", "Prometheus/", "vm_promscrape", "Blackbox Exporter/", "Blackbox-Exporter/"),
    *("ELB-HealthChecker/", "GoogleHC/", "Envoy/HC"),
)
"""How the user agents of probes, scrapers and the health checks of load balancers begin."""
_READS: Final = ("GET", "HEAD")
_MAX_PROBE_PATHS: Final = 4
"""The gate learns no further probe paths once it knows this many. A container has at most three probes."""
_HEALTH: Final = re.compile(
    r"(is)?(health(y|check)?|ready|readiness|alive|live(ness|liness)?|startup|status|ping|heartbeat|probe)z?",
    re.IGNORECASE,
)
"""A word in the path of a health check, such as `healthz`, `ready` or `ping`."""
_WORDS: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+")
"""The words of a path, also in camel case: `/api/healthCheck` has `api`, `health` and `Check`."""


class Quiet(Enum):
    """Why a request does not count as use of the service."""

    CHECK = auto()
    """A probe, a scrape, or a read of an ignored path."""
    MCP_STREAM = auto()
    """The optional GET stream of an MCP session. Clients open it again whenever it closes."""
    OTHER = auto()
    """An MCP subscription, or a request to an ignored path that may change something."""


class QuietRequests:
    """Recognizes quiet requests.

    Args:
        ignored: Path patterns, in which `*` matches any characters.
        probe_paths: The paths of the agent's probes. Load balancers and monitors usually check the same ones.
    """

    def __init__(self, ignored: Sequence[str] = (), probe_paths: Iterable[str] = ()) -> None:
        # `Runs` is used here only because it matches such patterns.
        self._ignored = Runs(paths=ignored) if ignored else None
        self._probe_paths = dict.fromkeys(probe_paths)

    def probed(self, path: str) -> None:
        """Record the path of a probe of the kubelet. Any client can imitate one, so only the first few count."""
        if len(self._probe_paths) < _MAX_PROBE_PATHS:
            self._probe_paths[path] = None

    def kind(self, method: str, path: str, headers: Mapping[str, str], messages: Sequence[Message]) -> Quiet | None:
        """Return why a request is quiet, or None if it is not."""
        # With `socket=True`, only the path has to match, whatever the method is.
        is_ignored = self._ignored is not None and self._ignored.include(method, path, socket=True)
        if method not in _READS or is_websocket(headers):
            is_mcp_subscription = len(messages) == 1 and messages[0].method == "subscriptions/listen"
            return Quiet.OTHER if is_ignored or is_mcp_subscription else None
        # MCP's headers alone do not identify the stream. Clients also send them when they read OAuth metadata.
        if method == "GET" and is_mcp(headers.get) and "text/event-stream" in headers.get("Accept", ""):
            return Quiet.MCP_STREAM
        return Quiet.CHECK if is_ignored or self.is_monitoring(method, path, headers) else None

    def is_monitoring(self, method: str, path: str, headers: Mapping[str, str]) -> bool:
        """Return whether a request is a probe, a health check or a scrape."""
        if method not in _READS or is_websocket(headers):
            return False
        is_check = path == "/metrics" or (path in self._probe_paths and _is_named_like_a_check(path))
        return is_check or headers.get("User-Agent", "").startswith(_MONITORS)


def _is_named_like_a_check(path: str) -> bool:
    """Return whether a path that the kubelet probes is only a health check, judging by its name.

    Agents are also probed at `/`, `/v1/models` or their A2A agent card. A client that reads those needs the content, so
    its request must wake the service.
    """
    return path.lower().rstrip("/").endswith(("/ok", "/up")) or any(map(_HEALTH.fullmatch, _WORDS.findall(path)))
