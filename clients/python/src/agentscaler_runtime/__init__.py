"""Concurrency limit, cache, circuit breaker and graceful shutdown for asyncio agents, tuned live by Agentscaler."""

from agentscaler_runtime.breaker import CircuitBreaker
from agentscaler_runtime.cache import Cache
from agentscaler_runtime.circuit import BreakerState
from agentscaler_runtime.errors import CircuitOpenError, RejectedError, RejectReason, TuningError
from agentscaler_runtime.metrics import CONTENT_TYPE, Metrics
from agentscaler_runtime.provider import Call, Provider
from agentscaler_runtime.runs import Runs
from agentscaler_runtime.runtime import Run, Runtime
from agentscaler_runtime.settings import (
    CacheSettings,
    CircuitBreakerSettings,
    MeasurementSettings,
    ProviderSettings,
    Settings,
    WorkerSettings,
)
from agentscaler_runtime.upstream import UpstreamErrorKind, classify_error

__all__ = [
    "CONTENT_TYPE",
    "BreakerState",
    "Cache",
    "CacheSettings",
    "Call",
    "CircuitBreaker",
    "CircuitBreakerSettings",
    "CircuitOpenError",
    "MeasurementSettings",
    "Metrics",
    "Provider",
    "ProviderSettings",
    "RejectReason",
    "RejectedError",
    "Run",
    "Runs",
    "Runtime",
    "Settings",
    "TuningError",
    "UpstreamErrorKind",
    "WorkerSettings",
    "classify_error",
]
