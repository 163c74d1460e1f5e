"""The queries that the operator plans for an object."""

from __future__ import annotations

from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query.request import SignalRequest

SERVER = Server("main", "http://host", scrape_interval_seconds=5, matchers=(("cluster", 'a"b'),))
GENERIC = PRESETS["generic"].metrics


def asked(number: int, **fields: object) -> SignalRequest:
    values: dict[str, object] = {"queue_wait_quantile": 0.99, "latency_quantile": 0.95, **fields}
    return SignalRequest(f"u{number}", f"team-{number % 3}", f"w{number}", "main", "generic", **values)  # type: ignore[arg-type]  # fields of the test's choice
