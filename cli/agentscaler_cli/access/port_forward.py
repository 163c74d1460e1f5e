"""A GET request to a pod through a port-forward. It goes through the kubelet, which every API server can reach."""

from __future__ import annotations

import http.client
import json
import ssl
from typing import Any, Final

import websocket
from kubernetes import client
from kubernetes.stream import portforward, ws_client

from agentscaler.kube.client.paths import Access
from agentscaler.tls import verify_like_kubectl

SECONDS: Final = 5.0


class NotForwardedError(Exception):
    """The pod did not respond. The message says why."""


class ForwardDeniedError(NotForwardedError):
    """The user lacks an RBAC permission for the port-forward."""


class _WebSocket(websocket.WebSocket):
    """Verifies the API server as all other requests do. `sslopt` has the options of the official client."""

    def __init__(self, sslopt: dict[str, Any], **options: Any) -> None:
        if sslopt["cert_reqs"] == ssl.CERT_REQUIRED:
            context = verify_like_kubectl(ssl.create_default_context(cafile=sslopt["ca_certs"]))
            context.check_hostname = bool(sslopt.get("check_hostname", True))
            if "certfile" in sslopt:
                context.load_cert_chain(sslopt["certfile"], sslopt.get("keyfile"))
            sslopt = {**sslopt, "context": context}
        super().__init__(sslopt=sslopt, **options)


def get(connected: client.ApiClient, namespace: str, pod: str, port: int, path: str) -> tuple[int, Any]:
    """Return the status and the JSON body of the response.

    Args:
        connected: The API client.
        namespace: The pod's namespace.
        pod: The pod's name.
        port: The port on which the pod listens.
        path: The path, including the query string.

    Raises:
        NotForwardedError: The pod is unreachable or did not respond in time.
    """
    websocket.setdefaulttimeout(SECONDS)  # the official client has no other way to set one
    ws_client.WebSocket = _WebSocket  # type: ignore[attr-defined, assignment]  # nor to pass a TLS context
    try:
        tunnel = portforward(
            client.CoreV1Api(connected).connect_get_namespaced_pod_portforward, pod, namespace, ports=str(port)
        )
        connection = http.client.HTTPConnection("localhost", port)
        connection.sock = tunnel.socket(port)
        connection.sock.settimeout(SECONDS)
        try:
            connection.request("GET", path, headers={"Connection": "close"})
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            tunnel.close()
    except (client.ApiException, http.client.HTTPException, OSError, ValueError) as error:
        access = Access("create", "", "pods/portforward", namespace)
        rejection = error.__context__
        if isinstance(rejection, websocket.WebSocketBadStatusException) and rejection.status_code == 403:
            raise ForwardDeniedError(f"you are not allowed to {access}") from error
        raise NotForwardedError(f"cannot {access}: {_why(error)}") from error


def _why(error: Exception) -> str:
    """Extract the API server's message, which the official client buries among the response headers."""
    rejection = error.__context__
    if isinstance(rejection, websocket.WebSocketBadStatusException):
        try:
            return str(json.loads(rejection.resp_body or b"")["message"])
        except (ValueError, KeyError, TypeError):
            return f"HTTP {rejection.status_code}"
    return str(getattr(error, "reason", None) or error)
