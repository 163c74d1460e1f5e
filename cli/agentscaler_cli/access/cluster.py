"""Connects the CLI to the API server, and turns failures into actionable errors."""

from __future__ import annotations

import time
from typing import Any, Self

from kubernetes import config

from agentscaler.files.manifest_objects import closest
from agentscaler.kube.client.connection import Body, Connection, Request, load_configuration, own_namespace
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound, Throttled, Unauthorized, Unavailable
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler_cli.access import port_forward
from agentscaler_cli.terminal.errors import CliError

TIMEOUT_SECONDS = (3.0, 15.0)
RETRIES = 3
MAX_WAIT_SECONDS = 2.0
NO_CRD = "the CRD is not installed in this cluster: run `agentscaler crds | kubectl apply --server-side -f -`"


class Cluster:
    """A context manager for the connection to the API server in the kubeconfig.

    Raises:
        CliError: The kubeconfig is missing or invalid.
    """

    def __init__(self, kubeconfig: str | None = None, context: str | None = None) -> None:
        try:
            configuration = load_configuration(kubeconfig, context)
        except (config.ConfigException, OSError) as error:
            remedy = "check --context" if context else "set KUBECONFIG or pass --kubeconfig FILE"
            raise CliError(f"cannot load the kubeconfig: {error}; {remedy}", exit_code=2) from error
        self._connection = Connection(configuration, connections=1, timeout_seconds=TIMEOUT_SECONDS)
        self.namespace = _namespace(kubeconfig, context)
        self.context = context
        options = {"kubeconfig": kubeconfig, "context": context}
        self.kubectl_options = [f"--{name}={value}" for name, value in options.items() if value]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()

    def list(self, namespace: str, selector: str | None = None) -> list[Body]:
        """Return the objects in a namespace, or in all namespaces if it is empty, sorted by name."""
        try:
            found = self.raw(AGENT_DEPLOYMENTS.path(namespace), {"labelSelector": selector or ""})["items"]
        except NotFound as error:
            raise CliError(NO_CRD) from error
        except KubeError as error:
            raise cli_error(error) from error
        return sorted(found, key=lambda body: (body["metadata"]["namespace"], body["metadata"]["name"]))

    def get(self, namespace: str, name: str) -> Body:
        """Return one object."""
        try:
            return self.raw(AGENT_DEPLOYMENTS.path(namespace, name))
        except NotFound:
            others = [body["metadata"]["name"] for body in self.list(namespace)]
        except KubeError as error:
            raise cli_error(error) from error
        known = (
            f"available: {closest(name, others)}" if others else "the namespace has none, so try another one with -n"
        )
        raise CliError(f"AgentDeployment {name} not found in namespace {namespace}; {known}")

    def raw(self, path: str, params: dict[str, str | int] | None = None, *, read_seconds: float | None = None) -> Body:
        """Send a GET request, retrying if it is throttled. The caller reports failures.

        Args:
            path: The API path.
            params: The query parameters.
            read_seconds: The read timeout, if it differs from the default.

        Raises:
            KubeError: The request failed.
        """
        request = Request("GET", path, params or {}, read_seconds=read_seconds)
        for _ in range(RETRIES):
            try:
                return self._connection.call(request)
            except Throttled as error:  # also happens briefly after the CRD is installed
                time.sleep(min(error.retry_after_seconds, MAX_WAIT_SECONDS))
        return self._connection.call(request)

    def patch(self, path: str, changes: Body) -> None:
        """Send a JSON merge patch. The caller reports failures.

        Raises:
            KubeError: The request failed.
        """
        self._connection.call(Request("PATCH", path, body=changes, content_type="application/merge-patch+json"))

    def apply(self, path: str, body: Body, manager: str) -> None:
        """Apply on the server side, and take the fields from their other owners. The caller reports failures.

        Raises:
            KubeError: The request failed.
        """
        params: dict[str, str | int] = {"fieldManager": manager, "force": "true"}
        self._connection.call(Request("PATCH", path, params, body, "application/apply-patch+yaml"))

    def forward(self, namespace: str, pod: str, port: int, path: str) -> tuple[int, Any]:
        """Send a GET request to a pod through a port-forward, and return the status and the JSON body.

        Raises:
            NotForwardedError: The pod is unreachable or did not respond.
        """
        return port_forward.get(self._connection.client, namespace, pod, port, path)


def cli_error(error: KubeError) -> CliError:
    """Describe a failed request and its remedy."""
    if isinstance(error, Forbidden):
        return CliError(f"you are not allowed to {error.access}: ask a cluster administrator for this RBAC permission")
    if isinstance(error, Unauthorized):
        return CliError("the API server rejected your credentials: log in again or check the kubeconfig")
    if isinstance(error, Unavailable):
        return CliError(f"cannot reach the API server ({error}): check that it is up and your context is correct")
    return CliError(str(error))


def _namespace(kubeconfig: str | None, context: str | None) -> str:
    """Return the namespace of a context, or of the current one, as kubectl determines it."""
    try:
        contexts, current = config.list_kube_config_contexts(kubeconfig)  # type: ignore[no-untyped-call]  # untyped library
    except config.ConfigException:
        return own_namespace() or "default"
    chosen = next((each for each in contexts if each["name"] == context), current)
    return str(chosen["context"].get("namespace") or "default")
