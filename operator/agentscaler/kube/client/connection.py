"""Sends one HTTP request with the official client: a `Request` in, a dict or a `KubeError` out.

Synchronous and thread-safe. Only the client's configuration, credentials and connection pool are used, because its
typed models cost ten times the CPU of a dict and reject unknown fields.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Generator, Mapping
from contextlib import closing, suppress
from copy import copy
from dataclasses import dataclass, field
from importlib.util import find_spec
from ipaddress import ip_address
from pathlib import Path
from typing import Any, cast
from urllib.parse import unquote, urlencode, urlsplit

import urllib3
from kubernetes import client, config
from kubernetes.client.exceptions import ApiException
from kubernetes.client.rest import is_socks_proxy_url, should_bypass_proxies

from agentscaler.kube.client import checked_connection
from agentscaler.kube.client.errors import TooLarge, Unavailable, from_response
from agentscaler.kube.client.list_decoder import MalformedListError, decode_list
from agentscaler.kube.client.paths import Access, access

Body = dict[str, Any]

_CHUNK_BYTES = 256 * 1024
_OWN_NAMESPACE = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")


@dataclass(frozen=True, slots=True)
class Request:
    """A request to the API server."""

    method: str
    path: str
    params: Mapping[str, str | int] = field(default_factory=dict)
    body: Any = None
    content_type: str = ""
    keep: Callable[[Body], Any] | None = None
    """Maps each list item to the value to keep, or to None to drop it. Runs in the thread, since items are large."""
    budget: Callable[[], float] | None = None
    """Returns the time limit if the request is sent now, or raises if it must not be sent. None: default timeouts."""
    read_seconds: float | None = None
    """Read timeout, if it differs from the default."""
    max_bytes: int | None = None
    """Size limit of the response; None for no limit."""

    @property
    def access(self) -> Access:
        """The operation, as RBAC checks it."""
        return access(self.method, self.path)


def own_namespace() -> str:
    """Return the namespace of this process's pod; empty outside a cluster."""
    try:
        return _OWN_NAMESPACE.read_text(encoding="utf-8").strip()
    except OSError:
        return ""


def load_configuration(kubeconfig: str | None = None, context: str | None = None) -> client.Configuration:
    """Load the API server's address and the credentials.

    Args:
        kubeconfig: Path of a kubeconfig. If None, use the ServiceAccount in a cluster, else KUBECONFIG or
            `~/.kube/config`.
        context: A context of the kubeconfig, in place of the current one.

    Raises:
        kubernetes.config.ConfigException: No configuration was found, or it is invalid or unsupported.
    """
    configuration = client.Configuration(proxy="")  # the environment's proxy is considered later
    if kubeconfig is not None or context is not None:
        try:
            config.load_kube_config(kubeconfig, context, client_configuration=configuration)  # type: ignore[no-untyped-call]  # untyped library
        except config.ConfigException as error:
            raise config.ConfigException(f"kubeconfig {kubeconfig}: {error}" if kubeconfig else str(error)) from error
    else:
        try:
            config.load_incluster_config(configuration)  # type: ignore[no-untyped-call]  # untyped library
        except config.ConfigException:
            config.load_kube_config(client_configuration=configuration)  # type: ignore[no-untyped-call]  # untyped library
    _settle_proxy(configuration)
    return configuration


def _settle_proxy(configuration: client.Configuration) -> None:
    """Set `proxy` as kubectl would, for every client created from this configuration.

    The kubeconfig's `proxy-url` wins regardless of NO_PROXY. The environment's proxy is never used for loopback.
    """
    host = configuration.host
    if not configuration.proxy:
        environment = client.Configuration(host=host)
        direct = _is_loopback(host) or should_bypass_proxies(host, environment.no_proxy or "")
        configuration.proxy = None if direct else environment.proxy
    configuration.no_proxy = ""
    if configuration.proxy is None:
        return
    if is_socks_proxy_url(configuration.proxy) and find_spec("socks") is None:  # type: ignore[no-untyped-call]  # untyped library
        raise config.ConfigException(
            f"The SOCKS proxy {_without_user(configuration.proxy)} for the API server requires PySocks. "
            "Run `pipx inject agentscaler PySocks`, or use an HTTP proxy."
        )
    parts = urlsplit(configuration.proxy)
    if parts.username is not None:  # urllib3 reads proxy credentials only from headers
        user = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        configuration.proxy_headers = urllib3.make_headers(proxy_basic_auth=user)


def _is_loopback(url: str) -> bool:
    name = urlsplit(url).hostname or ""
    with suppress(ValueError):
        return ip_address(name).is_loopback
    return name == "localhost"


def _without_user(url: str) -> str:
    return urlsplit(url)._replace(netloc=urlsplit(url).netloc.rpartition("@")[2]).geturl()


class Connection:
    """A pool of connections to the API server, opened on demand."""

    def __init__(
        self, configuration: client.Configuration, *, connections: int, timeout_seconds: tuple[float, float]
    ) -> None:
        """Create the pool without connecting.

        Args:
            configuration: From `load_configuration`.
            connections: Pool size, which should equal the number of threads that use it.
            timeout_seconds: (connect, read) of each request. The official client has no default timeout.
        """
        self.configuration = copy(configuration)  # renewed credentials stay shared
        self.configuration.connection_pool_maxsize = connections
        self.configuration.retries = urllib3.Retry(0)
        self._client = client.ApiClient(self.configuration)
        self._client.user_agent = "agentscaler"
        checked_connection.install(self._client.rest_client.pool_manager)
        self._timeout_seconds = timeout_seconds

    def call(self, request: Request) -> Body:
        """Send the request and return the decoded response.

        Raises:
            KubeError: See `kube.client.errors`.
        """
        try:
            return _decoded(self._send(request), request)
        except (urllib3.exceptions.HTTPError, ApiException, OSError) as error:
            raise Unavailable(f"cannot {request.access}: {_cause(error)}", access=request.access) from error

    @property
    def client(self) -> client.ApiClient:
        """The official client, for operations other than a single request."""
        return self._client

    def close(self) -> None:
        """Close all connections."""
        self._client.close()  # type: ignore[no-untyped-call]  # untyped library

    def _send(self, request: Request) -> urllib3.BaseHTTPResponse:
        headers = {**self._client.default_headers, "Accept": "application/json"}
        if request.content_type:
            headers["Content-Type"] = request.content_type
        # Renews the ServiceAccount's token when it is due.
        self._client.update_params_for_auth(headers, [], ["BearerToken"], request.path, request.method, request.body)
        timeout, params = self._limits(request)
        query = f"?{urlencode(params)}" if params else ""
        url = f"{self.configuration.host}{request.path}{query}"
        with checked_connection.checked(request.budget):
            response = self._client.rest_client.request(  # type: ignore[no-untyped-call]  # untyped library
                request.method, url, headers=headers, body=request.body, _request_timeout=timeout
            )
        return cast("urllib3.BaseHTTPResponse", response.response)

    def _limits(self, request: Request) -> tuple[float | tuple[float, float], Mapping[str, str | int]]:
        """Return the timeout and the query parameters, which pass the same timeout to the server."""
        if request.budget is None:
            connect, read = self._timeout_seconds
            return (connect, read if request.read_seconds is None else request.read_seconds), request.params
        seconds = min(request.budget(), sum(self._timeout_seconds))
        return seconds, {**request.params, "timeout": f"{seconds * 1000:.0f}ms"}


def _decoded(response: urllib3.BaseHTTPResponse, request: Request) -> Body:
    with closing(_chunks(response, request)) as chunks:
        if response.status >= 400:
            raise from_response(request.access, response.status, b"".join(chunks), response.headers)
        try:
            body = json.loads(b"".join(chunks)) if request.keep is None else decode_list(chunks, request.keep)
        except (json.JSONDecodeError, UnicodeDecodeError, MalformedListError) as error:
            raise Unavailable(f"cannot {request.access}: the response is not JSON", access=request.access) from error
    if not isinstance(body, dict):
        raise Unavailable(f"cannot {request.access}: the response is not an object", access=request.access)
    return body


def _chunks(response: urllib3.BaseHTTPResponse, request: Request) -> Generator[bytes, None, None]:
    """Yield the response body, and stop as soon as it exceeds the request's size limit."""
    size, is_complete = 0, False
    try:
        for chunk in response.stream(_CHUNK_BYTES):
            size += len(chunk)
            if request.max_bytes is not None and size > request.max_bytes:
                message = f"cannot {request.access}: the response exceeds {request.max_bytes // 2**20} MiB"
                raise TooLarge(message, access=request.access)
            yield chunk
        is_complete = True
    finally:
        if not is_complete:
            response.close()  # The unread rest makes the connection unusable.
            response.release_conn()


def _cause(error: Exception) -> str:
    """Return the innermost cause, without the client's wrapping."""
    reason = getattr(error, "reason", None)
    return str(reason if isinstance(reason, Exception) else error).partition("\n")[0][:300]
