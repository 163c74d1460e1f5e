"""A client for the Prometheus query API.

prometheus-api-client makes the API calls. It accepts a session, and `_Session` adds what the library lacks: queries in
the request body, a deadline, a size limit, specific errors, and the warnings of a response.
"""

from __future__ import annotations

import json
import re
import ssl
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import requests
from prometheus_api_client import PrometheusConnect
from pydantic_core import from_json
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPSConnection
from urllib3.exceptions import HTTPError, ReadTimeoutError
from urllib3.util import Retry

from agentscaler.signals.client.credentials import Credentials, Version, tls_version
from agentscaler.signals.client.errors import (
    InvalidResponse,
    Refused,
    ServerError,
    Throttled,
    TimedOut,
    TooLarge,
    Unreachable,
)
from agentscaler.signals.client.servers import Server
from agentscaler.tls import SecureConnection

CHUNK_BYTES: Final = 256 * 1024
CONNECT_SECONDS: Final = 3.0
OVERDUE_READ_SECONDS: Final = 0.01
"""The longest wait for more data after the deadline of a query."""
MESSAGE_CHARACTERS: Final = 300
LATE: Final = {"nocache": "1", "latency_offset": "1ms"}
"""Makes VictoriaMetrics use the newest samples and the requested evaluation time. Other servers ignore it."""
_ECHO = re.compile(r"error when executing query=.* \((time|start)=[^)]*\): ", re.DOTALL)
"""VictoriaMetrics repeats the query and the time before the actual error."""
_SERIES_ANNOTATIONS = ("PromQL warning", "PromQL info")
"""Annotations about single series that the evaluation dropped. They say nothing about other objects' series."""


@dataclass(frozen=True, slots=True)
class QueryResponse:
    """A successful response, with its warnings."""

    result: list[Any]
    warnings: tuple[str, ...] = ()
    infos: tuple[str, ...] = ()
    is_partial: bool = False

    @property
    def partial(self) -> str:
        """Why data is missing, or "" if the response is complete."""
        remarks = [warning for warning in self.warnings if not warning.startswith(_SERIES_ANNOTATIONS)]
        remarks += [info for info in self.infos if "partial" in info.lower() or "truncated" in info.lower()]
        if remarks:
            return f"the server returned a warning: {remarks[0][:MESSAGE_CHARACTERS]}"
        return "the server marked the response as partial (isPartial)" if self.is_partial else ""


class PrometheusClient:
    """A client for one server. It is not thread-safe.

    Args:
        server: The address, credentials and limits.

    Attributes:
        exact_time: Whether the server evaluates at the requested time. If not, `LATE` is sent with each query.
    """

    def __init__(self, server: Server) -> None:
        self.exact_time = True
        self._session = _Session(server)
        self._api = PrometheusConnect(
            server.url.rstrip("/"),
            headers=dict(server.headers),
            auth=Credentials(server),
            session=self._session,
            timeout=server.timeout_seconds,
            method="POST",
        )
        self._session.mount(
            self._api.url, _Adapter(max_retries=Retry(total=0, redirect=False))
        )  # replaces the library's

    def instant(self, promql: str, at: float, timeout_seconds: float | None = None) -> QueryResponse:
        """Evaluate a query at one time.

        Args:
            promql: The query.
            at: Evaluation time, Unix seconds.
            timeout_seconds: Limit for the whole call. The default is the server's timeout.

        Raises:
            QueryError: The query failed. The subclass gives the cause.
        """
        result = self._api.custom_query(promql, self._parameters(time=at), timeout_seconds)
        return self._session.annotated(result)

    def range(
        self, promql: str, start: float, end: float, step_seconds: int, timeout_seconds: float | None = None
    ) -> QueryResponse:
        """Evaluate a query from `start` to `end`, both inclusive and in Unix seconds. See `instant`."""
        first, last = (datetime.fromtimestamp(at, UTC) for at in (start, end))
        exact = self._parameters(start=start, end=end)  # The library would round both to whole seconds.
        result = self._api.custom_query_range(promql, first, last, str(step_seconds), exact, timeout_seconds)
        return self._session.annotated(result)

    def close(self) -> None:
        """Close the connections."""
        self._api.close()

    def _parameters(self, **times: float) -> dict[str, str]:
        return {**({} if self.exact_time else LATE), **{name: f"{at:.3f}" for name, at in times.items()}}


class _Checked(requests.Response):
    """A successful response whose body has already been parsed and checked."""

    def __init__(self, envelope: dict[str, Any]) -> None:
        super().__init__()
        self.status_code = requests.codes.ok
        self._envelope = envelope

    def json(self, **_: Any) -> Any:
        return self._envelope


class _Adapter(HTTPAdapter):
    """Accepts the CA certificates that curl and Prometheus's own clients accept."""

    def cert_verify(self, conn: Any, url: str, verify: Any, cert: Any) -> None:
        super().cert_verify(conn, url, verify, cert)  # type: ignore[no-untyped-call]  # theirs
        if conn.ConnectionCls is HTTPSConnection:  # a pool for a SOCKS proxy keeps its own
            conn.ConnectionCls = SecureConnection


class _Session(requests.Session):
    """Sends the library's requests to one server. Every failure raises a `QueryError`."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self.trust_env = False  # A proxy or .netrc from the environment must not see or replace credentials.
        self.proxies = {"all": server.proxy_url} if server.proxy_url else {}
        self.verify = server.ca_file or True
        if server.cert_file:
            self.cert = (server.cert_file, server.key_file) if server.key_file else server.cert_file
        self._server = server
        self._tls_version: Version = ()
        self._remarks: tuple[tuple[str, ...], tuple[str, ...], bool] = ((), (), False)

    def annotated(self, result: list[Any]) -> QueryResponse:
        """Add the warnings of the last response to its result. The library returns only the result."""
        return QueryResponse(result, *self._remarks)

    def request(  # type: ignore[override]  # the library passes only these keywords
        self, *, method: str, url: str, params: dict[str, str], timeout: float, **options: Any
    ) -> requests.Response:
        deadline = time.monotonic() + timeout
        self._renew()
        try:
            with super().request(
                method,
                url,
                params=self._server.parameters,  # Proxies that check the tenant read only the URL.
                data={**params, "timeout": f"{timeout * 1000:.0f}ms"},  # Queries are too long for a URL.
                timeout=(min(timeout, CONNECT_SECONDS), timeout),
                allow_redirects=False,  # Credentials are sent only to the configured address.
                stream=True,
                **options,
            ) as response:
                body = _read(response, self._server.max_response_bytes, deadline)
                _check_status(response, body)
        except (requests.RequestException, HTTPError) as error:
            # requests reports a timeout in the middle of a response as a connection error.
            if isinstance(error, requests.Timeout) or isinstance(error.__context__, ReadTimeoutError):
                raise TimedOut(f"no response within {self._server.timeout_seconds:g} s") from error
            raise Unreachable(_cause(error)) from error
        except OSError as error:  # a certificate file
            raise Unreachable(f"cannot send the query: {error.strerror or 'a certificate file is missing'}") from error
        except ValueError:  # The message may contain the header, which may be a secret.
            raise Unreachable("cannot send the query: a configured header or parameter is not valid") from None
        envelope = _envelope(body, "matrix" if "step" in params else "vector")
        partial = bool(envelope.get("isPartial") or envelope["data"].get("isPartial"))
        self._remarks = (_texts(envelope.get("warnings")), _texts(envelope.get("infos")), partial)
        return _Checked(envelope)

    def _renew(self) -> None:
        """Close the connections if a certificate has changed, since only a new connection reads it."""
        version = tls_version(self._server)
        if version != self._tls_version:
            self.close()
            self._tls_version = version


def _read(response: requests.Response, limit_bytes: int, deadline: float) -> bytes:
    chunks: list[bytes] = []
    size = 0
    for chunk in response.iter_content(CHUNK_BYTES):
        size += len(chunk)
        if size > limit_bytes:
            raise TooLarge(f"the response exceeds {limit_bytes} bytes; raise maxResponseBytes or watch fewer objects")
        if time.monotonic() > deadline:  # A slow trickle of bytes never triggers the socket's timeout.
            _stop_waiting(response)
        chunks.append(chunk)
    return b"".join(chunks)


def _stop_waiting(response: requests.Response) -> None:
    """Read only what has already arrived. An operator that lacks CPU time is late although the server was not."""
    if (connection := response.raw.connection) is None:  # The response is complete.
        return
    if connection.sock is None:  # It ends with this response, and no longer exposes its socket.
        raise requests.ReadTimeout
    connection.sock.settimeout(OVERDUE_READ_SECONDS)


def _check_status(response: requests.Response, body: bytes) -> None:
    status = response.status_code
    if status == requests.codes.ok:
        return
    detail = _error_text(body) or _plain_text(response, body) or response.reason or ""
    if status == requests.codes.too_many_requests:
        raise Throttled("HTTP 429: too many requests", _seconds(response.headers.get("Retry-After")))
    if status >= 500:
        if status == requests.codes.service_unavailable and detail.startswith("timeout"):
            raise TimedOut(f"HTTP {status}: the query timed out")
        raise ServerError(f"HTTP {status}")
    if status >= 400:
        remedy = "; check the server's credentials in the operator's settings" if status in {401, 403} else ""
        raise Refused(f"HTTP {status}: {detail}{remedy}", status)
    raise InvalidResponse(f"HTTP {status}: redirects are not followed; set the server's url to the redirect target")


def _error_text(body: bytes) -> str:
    try:
        envelope = json.loads(body)
        return f"{envelope['errorType']}: {_ECHO.sub('', envelope['error'])}"[:MESSAGE_CHARACTERS]
    except (ValueError, TypeError, KeyError):
        return ""


def _plain_text(response: requests.Response, body: bytes) -> str:
    """Return the first line of a plain-text error, as proxies and servers send before they parse the query."""
    if not response.headers.get("Content-Type", "").startswith("text/plain"):
        return ""
    return body.decode(errors="replace").strip().partition("\n")[0][:MESSAGE_CHARACTERS]


def _seconds(text: str | None) -> float | None:
    return float(text) if text is not None and text.isdecimal() else None


def _envelope(body: bytes, result_type: str) -> dict[str, Any]:
    try:
        envelope = from_json(body)  # It takes a third less time than `json`, because it reuses repeated strings.
    except ValueError as error:
        raise InvalidResponse("the response is not JSON") from error
    data = envelope.get("data") if isinstance(envelope, dict) else None
    if not isinstance(data, dict) or envelope.get("status") != "success":
        raise InvalidResponse("the response is not a Prometheus API response; check the server's url")
    if data.get("resultType") != result_type or not isinstance(data.get("result"), list):
        raise InvalidResponse(f"the response does not contain a {result_type}")
    return dict(envelope)


def _texts(value: Any) -> tuple[str, ...]:
    return tuple(str(text) for text in value) if isinstance(value, list) else ()


def _cause(error: BaseException) -> str:
    """Describe the innermost cause in stable words. The messages of requests contain memory addresses."""
    seen: BaseException | None = error
    while seen is not None:
        if isinstance(seen, ssl.SSLError):
            return f"TLS failed: {seen.reason or type(seen).__name__}"
        if isinstance(seen, OSError) and seen.strerror and not isinstance(seen, requests.RequestException):
            return f"connection failed: {seen.strerror.lower()}"
        seen = seen.__cause__ or seen.__context__
    if isinstance(error, requests.exceptions.ChunkedEncodingError):
        return "the response was truncated"
    return "connection failed: it was closed or could not be established"
