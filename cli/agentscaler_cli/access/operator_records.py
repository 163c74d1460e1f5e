"""Fetches full decision records from the operator, by URL or through the API server.

By default, the records are private: the operator serves them only to a port-forward. The API server's service proxy is
still tried first. It needs only one request if the operator's records are open, and otherwise shows that it is running.
"""

from __future__ import annotations

import json
import math
import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

import urllib3
from pydantic import TypeAdapter

from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound, Unavailable
from agentscaler.kube.client.paths import PODS, Resource
from agentscaler.signals.survey import Survey
from agentscaler.telemetry.http_server import SURVEY
from agentscaler.telemetry.overview import Overview
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.port_forward import ForwardDeniedError, NotForwardedError
from agentscaler_cli.terminal.errors import CliError

MAY_BE_DOWN = "The operator may be down. If it is, nothing scales, and these values are old."
_SERVICE = re.compile(r"(?P<namespace>[a-z0-9-]+)/(?P<name>[a-z0-9-]+):(?P<port>[a-z0-9-]+)")
_OTHER_ADDRESS = "set --operator-service or --operator-url"
_ONLY_STANDBYS = "only standby operator pods responded"
_TRIES = 8
"""The Service routes to any operator pod, and only the leader has records. A few attempts will reach it.

With shards, any pod gets the records from the one that holds the namespace.
"""
_TIMEOUT = urllib3.Timeout(connect=3, read=10)
_PROXY_SECONDS = 4.0
"""A reachable operator responds at once, and one behind a firewall never does."""
_SERVICES = Resource("", "v1", "services")
_OVERVIEWS = TypeAdapter(dict[str, Overview])


@dataclass(frozen=True, slots=True)
class Found:
    """The records that the operator returned."""

    newest: dict[str, Any] | None
    """The record of the latest decision, or None if only the status is available."""
    moved: dict[str, Any] | None = None
    """The record of the latest decision that changed a setting."""
    kept: tuple[dict[str, Any], ...] = ()
    """All records that the operator has, oldest first."""
    problem: str = ""
    """Why there are no records."""

    @property
    def may_be_down(self) -> bool:
        """Whether no operator responded. A request that the API server denies says nothing about the operator."""
        return MAY_BE_DOWN in self.problem


def records(cluster: Cluster, namespace: str, name: str, *, url: str | None, service: str) -> Found:
    """Fetch the decision records of an object from the operator.

    Args:
        cluster: The cluster through which the Service is reached.
        namespace: The object's namespace.
        name: The object's name.
        url: The operator's URL. If set, it is used instead of the Service.
        service: `NAMESPACE/NAME:PORT`.

    Raises:
        CliError: The URL does not respond, or `service` is malformed.
    """
    response, problem = _ask(cluster, {"namespace": namespace, "name": name}, url, service)
    return Found(None, problem=problem) if problem else _found(response)


def overviews(
    cluster: Cluster, namespaces: Iterable[str], *, url: str | None, service: str, within_seconds: float = math.inf
) -> tuple[dict[tuple[str, str], Overview], str]:
    """Fetch the current state of all objects in these namespaces. See `records` for the arguments.

    Each namespace takes a request. After `within_seconds`, no further request starts.

    Returns:
        The state by namespace and name, and why it is incomplete, or "" if it is not.
    """
    found: dict[tuple[str, str], Overview] = {}
    deadline = time.monotonic() + within_seconds
    for namespace in sorted(namespaces):
        if time.monotonic() > deadline:
            return found, "there are too many namespaces to ask the operator about each"
        response, problem = _ask(cluster, {"namespace": namespace, "view": "overview"}, url, service)
        if problem:  # asking for the other namespaces would only repeat the timeout
            return found, problem
        found |= {(namespace, name): each for name, each in _OVERVIEWS.validate_python(response["overview"]).items()}
    return found, ""


def is_recorded(cluster: Cluster, server: str, *, url: str | None, service: str) -> bool | None:
    """Return whether a Prometheus server has the operator's metrics, or None if that is unknown. See `records`."""
    response, problem = _ask(cluster, {"view": "recording", "server": server}, url, service)
    return None if problem or not isinstance(response, dict) else response.get("recorded")


def survey(cluster: Cluster, namespace: str, name: str, *, url: str | None, service: str) -> Survey:
    """Fetch what the pods of an object export, according to the operator's Prometheus. See `records`.

    Raises:
        CliError: The operator has not provided that.
    """
    response, problem = _ask(cluster, {"namespace": namespace, "name": name, "view": "survey"}, url, service)
    if problem or "survey" not in response:
        raise CliError(problem or response.get("error") or "the operator is older than this command")
    return SURVEY.validate_python(response["survey"])


def service_parts(service: str) -> tuple[str, str, str]:
    """Split `NAMESPACE/NAME:PORT`.

    Raises:
        CliError: The text has another form.
    """
    match = _SERVICE.fullmatch(service)
    if match is None:
        raise CliError(f"--operator-service {service}: expected NAMESPACE/NAME:PORT", exit_code=2)
    return match["namespace"], match["name"], match["port"]


def _ask(cluster: Cluster, params: dict[str, str | int], url: str | None, service: str) -> tuple[Any, str]:
    """Return the response of /records, or None and why the Service did not provide it."""
    if url is not None:
        return _direct(f"{url.rstrip('/')}/records?{urlencode(params)}"), ""
    namespace, name, port = service_parts(service)
    proxy_error: KubeError | None = None
    for _ in range(_TRIES):
        try:
            path = _SERVICES.path(namespace, f"{name}:{port}", "proxy/records")
            return cluster.raw(path, params, read_seconds=_PROXY_SECONDS), ""
        except (Unavailable, NotFound, Forbidden) as error:
            is_from_follower = error.status == 503 and not error.reason  # the API server's own errors have a reason
            if not is_from_follower:
                proxy_error = error
                break
        except KubeError as error:
            return None, f"cannot reach the operator's Service {service} ({error}); {_OTHER_ADDRESS}"
    if proxy_error is None:
        return None, _unreachable(service, namespace, _ONLY_STANDBYS)
    try:
        return _forwarded(cluster, namespace, name, port, params), ""
    except NotForwardedError as error:
        is_private = isinstance(proxy_error, NotFound) and not proxy_error.reason
        if isinstance(error, ForwardDeniedError) and (is_private or isinstance(proxy_error, Forbidden)):
            return None, (
                f"the decision records at {service} are private, and {error}. To read them, you need to get Services, "
                f"list pods and create pods/portforward in namespace {namespace}"
            )
        return None, _unreachable(service, namespace, str(error))


def _unreachable(service: str, namespace: str, why: str) -> str:
    return (
        f"cannot reach the operator's Service {service} ({why}). {MAY_BE_DOWN} Run `kubectl get pods --namespace "
        f"{namespace}`. If the operator runs elsewhere, {_OTHER_ADDRESS}"
    )


def _forwarded(cluster: Cluster, namespace: str, service: str, port: str, params: dict[str, str | int]) -> Any:
    """Return the response of the pod that has the records, through a port-forward.

    Raises:
        NotForwardedError: No pod has returned the records.
    """
    try:
        spec = cluster.raw(_SERVICES.path(namespace, service))["spec"]
        selector = ",".join(f"{key}={value}" for key, value in (spec.get("selector") or {}).items())
        pods = cluster.raw(PODS.path(namespace), {"labelSelector": selector})["items"]
    except Forbidden as error:
        raise ForwardDeniedError(f"you are not allowed to {error.access}") from error
    except KubeError as error:
        raise NotForwardedError(str(error)) from error
    ports = spec["ports"]
    target = next((each for each in ports if port in {str(each["port"]), each.get("name")}), ports[0])["targetPort"]
    failure = NotForwardedError("it has no running pod")
    for pod in pods:
        if (pod.get("status") or {}).get("phase") != "Running":
            continue
        try:
            status, response = cluster.forward(
                namespace, pod["metadata"]["name"], _number(pod, target), f"/records?{urlencode(params)}"
            )
        except NotForwardedError as error:
            failure = error
            continue
        if status == 200:
            return response
        failure = NotForwardedError(_ONLY_STANDBYS)
    raise failure


def _number(pod: dict[str, Any], port: int | str) -> int:
    """Resolve a port name to the pod's port number."""
    named = {
        each.get("name"): each["containerPort"]
        for container in pod["spec"]["containers"]
        for each in container.get("ports") or ()
    }
    return int(named.get(port, port))


def _direct(url: str) -> Any:
    try:
        response = urllib3.request("GET", url, timeout=_TIMEOUT, retries=False)
        if response.status == 503:
            raise CliError(
                f"{url} returned HTTP 503: this operator pod is on standby, or cannot reach the pod that has the "
                "records; try again, or point --operator-url at another pod"
            )
        if response.status >= 400:
            raise CliError(
                f"{url} returned HTTP {response.status}: check that --operator-url has the operator's port. By "
                "default, the operator serves its records only to a port-forward, which is used without that option"
            )
        return json.loads(response.data)
    except (urllib3.exceptions.HTTPError, ValueError) as error:
        raise CliError(
            f"cannot read records from {url} ({error}). {MAY_BE_DOWN} Otherwise check --operator-url"
        ) from error


def _found(response_body: Any) -> Found:
    # The operator wraps the list in an object, because clients of the API server's proxy accept only objects.
    kept = response_body.get("records") if isinstance(response_body, dict) else response_body
    if not kept:
        return Found(None, problem="the operator has made no decision for this object since it started")
    return Found(kept[-1], next(filter(_moves, reversed(kept)), None), tuple(kept))


def _moves(record: dict[str, Any]) -> bool:
    """Return whether a setting changed. A replica count that was not applied does not count."""
    before, after = record["decision"]["current"], record["decision"]["settings"]
    return bool(before != (after | {"replicas": before["replicas"]} if record.get("held") else after))
