"""The request headers that the egress proxy ignores when it compares two calls to a model provider.

Trace IDs, retry counters and their like differ between two requests for the same call. If they counted, the response
cache would never find an identical call, and `rate_limit` would track a separate limit for each request.
"""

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
