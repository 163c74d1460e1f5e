"""The request headers that differ between two attempts of the same call."""

from __future__ import annotations

import re
from typing import Final

PER_REQUEST_HEADER: Final = re.compile(
    r"host|connection|keep-alive|content-length|transfer-encoding|expect|accept-encoding|cache-control|pragma|date"
    r"|user-agent|x-stainless-.*|x-goog-api-client|x-server-timeout|(x-(ms-)?(client-)?)?request-id"
    r"|x-correlation-id|traceparent|tracestate|baggage|b3|x-b3-.*|x-datadog-.*|sentry-trace|langsmith-trace"
    r"|x-amzn-trace-id|x-cloud-trace-context|uber-trace-id|idempotency-key|x-agentscaler-max-hold",
    re.IGNORECASE,
)
"""Headers that cannot change a response. Any other may hold a credential or name a tenant."""
