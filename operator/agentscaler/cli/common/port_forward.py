"""A GET request to a pod through a port-forward. It goes through the kubelet, which every API server can reach."""

from __future__ import annotations

import http.client
import json
from typing import Any, Final

import websocket
from kubernetes import client
from kubernetes.stream import portforward

from agentscaler.kube.client.paths import Access

SECONDS: Final = 5.0


class NotForwardedError(Exception):
    """The pod did not respond. The message says why."""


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
