"""Exceptions of the runtime."""

from enum import StrEnum
from typing import Final


class RejectReason(StrEnum):
    """Why a run was rejected. It is the `reason` label of `agent_rejected_total`."""

    QUEUE_FULL = "queue_full"
    MEMORY = "memory"
    BREAKER = "breaker"
    DRAINING = "draining"
    RATE_LIMIT = "rate_limit"
    DEADLOCK = "deadlock"


_CAUSES: Final = {
    RejectReason.QUEUE_FULL: "the queue is full",
    RejectReason.MEMORY: "the pod is low on memory",
    RejectReason.BREAKER: "a circuit breaker is open",
    RejectReason.DRAINING: "the pod is shutting down",
    RejectReason.RATE_LIMIT: "a model provider is limiting the rate of calls",
    RejectReason.DEADLOCK: "the runs that use all workers seem to wait for queued runs",
}


class RejectedError(Exception):
    """A run was rejected before it started, so the client can safely retry it on another pod.

    Attributes:
        reason: Why the run was rejected.
        message: The reason as a sentence, for the body of an error response.
        retry_after_seconds: Suggested delay before a retry, for the `Retry-After` header.
    """

    def __init__(self, reason: RejectReason, retry_after_seconds: float) -> None:
        self.message = f"The run was rejected because {_CAUSES.get(reason, 'it cannot start')} ({reason})."
        super().__init__(f"{self.message} Retry after {retry_after_seconds:.1f} s.")
        self.reason = reason
        self.retry_after_seconds = retry_after_seconds


class CircuitOpenError(Exception):
    """The circuit breaker rejected an upstream call. The call was not sent.

    Attributes:
        retry_after_seconds: Time until the breaker may allow a call.
    """

    def __init__(self, retry_after_seconds: float) -> None:
        super().__init__(f"The circuit breaker is open. Retry after {retry_after_seconds:.1f} s.")
        self.retry_after_seconds = retry_after_seconds


class TuningError(ValueError):
    """`tuning.json` is not valid JSON or violates the schema. The message names the key and the expected value."""
