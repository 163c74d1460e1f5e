"""API server errors, and what they mean for the user of an object (`Problem`).

Every failed request is a `KubeError`:

- NotFound: 404
- Conflict: 409, another writer was first, or the name already exists
- Gone: 410
- Invalid: 422 and 400, the object breaks its schema or a rule
- Unauthorized: 401, the credentials are not accepted
- Forbidden: 403, RBAC lacks a rule; the message says which
- Refused: 403 for another reason: a quota, an admission policy, a terminating namespace
- Throttled: 429
- Unavailable: 5xx, a timeout, no connection, a response that is not JSON
- TooLarge: the response exceeds the size limit of the request
- NotLeader: not sent, because another replica may be the leader now
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from agentscaler.api.conditions import Reason
from agentscaler.kube.client.paths import Access


class KubeError(Exception):
    """A failed request to the API server.

    Attributes:
        status: HTTP status; 0 if there was no response.
        reason: The server's machine-readable reason (`AlreadyExists`), or empty.
        access: The requested operation.
    """

    def __init__(self, message: str, *, access: Access, status: int = 0, reason: str = "") -> None:
        super().__init__(message)
        self.access = access
        self.status = status
        self.reason = reason


class NotFound(KubeError):  # noqa: N818 (named after HTTP statuses, as in httpx)
    """There is no such object, or no such kind."""


class Conflict(KubeError):  # noqa: N818 (see NotFound)
    """The object has changed since it was read, or one of that name exists already."""

    @property
    def exists(self) -> bool:
        """Whether the conflict is that the name already exists."""
        return self.reason == "AlreadyExists"


class Gone(KubeError):  # noqa: N818 (see NotFound)
    """The resourceVersion or the continue token has expired, so the read must start again."""


class Invalid(KubeError):  # noqa: N818 (see NotFound)
    """The API server rejected the object.

    Attributes:
        causes: (field, message) of each reported error.
    """

    def __init__(self, message: str, *, causes: tuple[tuple[str, str], ...] = (), **context: Any) -> None:
        super().__init__(message, **context)
        self.causes = causes


class Unauthorized(KubeError):  # noqa: N818 (see NotFound)
    """Authentication failed: the token or certificate is wrong or has expired."""


class Forbidden(KubeError):  # noqa: N818 (see NotFound)
    """RBAC does not allow it. The message names the missing rule.

    Attributes:
        verb: `list`, `patch`, ...
        resource: Plural with subresource and group: `deployments/scale.apps`.
        namespace: The namespace; empty for the whole cluster.
    """

    def __init__(self, message: str, *, access: Access, **context: Any) -> None:
        super().__init__(message, access=access, **context)
        self.verb = access.verb
        self.resource = access.kind
        self.namespace = access.namespace


class Refused(KubeError):  # noqa: N818 (see NotFound)
    """RBAC allows the request, but something else denies it. The message is the API server's."""


class Throttled(KubeError):  # noqa: N818 (see NotFound)
    """The API server is rate limiting the operator.

    Attributes:
        retry_after_seconds: How long to wait; 1 when the server does not say.
        is_overload: Whether the server shed the request before it looked at the object. Otherwise an admission webhook
            or plugin has refused it, which says nothing about other namespaces.
    """

    def __init__(
        self, message: str, *, retry_after_seconds: float = 1.0, is_overload: bool = False, **context: Any
    ) -> None:
        super().__init__(message, **context)
        self.is_overload = is_overload
        self.retry_after_seconds = retry_after_seconds


class Unavailable(KubeError):  # noqa: N818 (see NotFound)
    """The API server is down, unreachable or too slow, or its response is invalid.

    Attributes:
        retry_after_seconds: How long to wait; None when the server does not say.
    """

    def __init__(self, message: str, *, retry_after_seconds: float | None = None, **context: Any) -> None:
        super().__init__(message, **context)
        self.retry_after_seconds = retry_after_seconds


class TooLarge(KubeError):  # noqa: N818 (see NotFound)
    """The response exceeds the size limit of the request, so it was not read to the end."""


class NotLeader(KubeError):  # noqa: N818 (see NotFound)
    """The request was not sent, because this process does not hold the Lease for long enough."""


@dataclass(frozen=True, slots=True)
class Problem:
    """Why a read or write failed, for a condition. The message is stable across passes."""

    reason: Reason
    message: str
    stalled: bool = False
    """The problem lasts until the user acts."""


_TRANSIENT = (Conflict, Gone, NotFound, NotLeader, Throttled, Unauthorized, Unavailable)
"""Transient errors: the same request may succeed later."""
_IMMUTABLE = "field is immutable when `immutable` is set"


def problem_of(error: KubeError) -> Problem:
    """Translate a failed request into a problem for the object's status."""
    if isinstance(error, Forbidden):
        return Problem(Reason.FORBIDDEN, sentence(str(error)), stalled=True)
    if isinstance(error, _TRANSIENT):
        kind = type(error).__name__
        return Problem(Reason.WRITE_FAILED, f"Failed to {error.access} ({kind}). The operator will retry.")
    message = sentence(str(error))
    if _IMMUTABLE in message:
        message += " Delete the ConfigMap so that the operator recreates it, then restart the pods that mount it."
    return Problem(Reason.WRITE_FAILED, message, stalled=True)


def sentence(text: str) -> str:
    """Turn the text of an error into a sentence for a condition."""
    return f"{text[:1].upper()}{text[1:].rstrip('.')}."


def permission_denied(access: Access) -> str:
    """Describe a request that RBAC denies, with the rule that would allow it."""
    return f"the operator may not {access}; {missing_rule(access)}"


def missing_rule(access: Access) -> str:
    """Return the instruction for adding the RBAC rule that a request lacks."""
    role = f"a Role in namespace {access.namespace}" if access.namespace else "a ClusterRole"
    return (
        f"add this rule to {role} bound to the operator's ServiceAccount: "
        f'apiGroups ["{access.group}"], resources ["{access.resource}"], verbs ["{access.verb}"]'
    )


def from_response(access: Access, status: int, body: bytes, headers: Mapping[str, str]) -> KubeError:
    """Return the error for an HTTP response with a status of 400 or above.

    Args:
        access: The requested operation.
        status: HTTP status.
        body: The response body, usually a `Status` object.
        headers: The response headers, for `Retry-After`.
    """
    response = _decode(body)
    text = str(response.get("message") or body[:200].decode(errors="replace") or f"HTTP {status}")
    reason = str(response.get("reason") or "")
    details = response.get("details")
    message = f"cannot {access}: {text}"
    context: dict[str, Any] = {"access": access, "status": status, "reason": reason}
    if status == 403 and reason == "Forbidden" and not _of_rbac(text):
        return Refused(message, **context)
    if status == 403:
        return Forbidden(permission_denied(access), **context)
    # This is the response to a server-side apply that violates the schema. It is not an outage.
    malformed = status == 500 and "failed to create typed patch object" in text
    if status in {400, 422} or malformed:
        return Invalid(message, causes=_causes(details), **context)
    if status == 429:
        retry_after = _retry_after(headers, details)
        # Flow control responds in plain text. A refusal by admission is always a Status, whatever a webhook sends.
        context["is_overload"] = response.get("kind") != "Status"
        return Throttled(message, retry_after_seconds=1.0 if retry_after is None else retry_after, **context)
    if status >= 500:
        return Unavailable(message, retry_after_seconds=_retry_after(headers, details), **context)
    kinds: dict[int, type[KubeError]] = {401: Unauthorized, 404: NotFound, 409: Conflict, 410: Gone}
    return kinds.get(status, KubeError)(message, **context)


def _of_rbac(text: str) -> bool:
    """Return whether the denial comes from an authorizer: `... User "x" cannot list resource "pods" ...`."""
    return 'User "' in text and " cannot " in text


def _decode(body: bytes) -> dict[str, Any]:
    try:
        response = json.loads(body)
    except ValueError:
        return {}
    return response if isinstance(response, dict) else {}


def _causes(details: Any) -> tuple[tuple[str, str], ...]:
    causes = details.get("causes") if isinstance(details, dict) else None
    known = [cause for cause in causes or () if isinstance(cause, dict)]
    return tuple((str(cause.get("field", "")), str(cause.get("message", ""))) for cause in known)


def _retry_after(headers: Mapping[str, str], details: Any) -> float | None:
    hint = details.get("retryAfterSeconds") if isinstance(details, dict) else None
    for candidate in (headers.get("Retry-After"), hint):
        try:
            return max(0.0, float(candidate))  # type: ignore[arg-type]  # None and dates are what the except is for
        except (TypeError, ValueError):
            continue
    return None
