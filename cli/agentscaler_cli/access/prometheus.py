"""Finds the Prometheus servers that a command reads: those that the user names, or else the operator's own."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from subprocess import PIPE
from typing import Final, Self
from urllib.parse import urlsplit

import yaml

from agentscaler import operator_settings
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.files.manifest_objects import at
from agentscaler.files.yaml_files import texts
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound
from agentscaler.kube.client.paths import CONFIG_MAPS
from agentscaler.policy import choices
from agentscaler.signals.client.servers import Server
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.operator_records import service_parts
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.options import SERVICE

TIMEOUT_SECONDS: Final = 60.0
_REMEDY: Final = "Pass --prometheus URL, or the operator's settings file with --config FILE."
_SERVICE_HOST: Final = re.compile(r"(?P<name>[a-z0-9-]+)(?:\.(?P<namespace>[a-z0-9-]+)(?P<suffix>\.svc(?:\..*)?)?)?")
_FORWARDING: Final = re.compile(r"Forwarding from (127\.0\.0\.1:\d+)")


@dataclass(frozen=True, slots=True)
class ServerOptions:
    """What the user has passed."""

    url: str | None = None
    """It replaces only the URL of the settings."""
    config: Path | None = None
    """The operator's settings file."""
    scrape_seconds: int | None = None
    operator_service: str = SERVICE
    """The chart's ConfigMap has the name of this Service."""

    @property
    def names_a_server(self) -> bool:
        """Whether the user has chosen the server."""
        return self.url is not None or self.config is not None


class Servers:
    """A context manager for the servers of one command. Leaving it ends their port-forwards."""

    def __init__(self, cluster: Cluster, options: ServerOptions) -> None:
        self._cluster = cluster
        self._options = options
        self._found: dict[str, Server | CliError] = {}
        self._forwards = ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._forwards.close()

    def of(self, spec: AgentDeploymentSpec) -> Server:
        """Return the server of a service.

        Raises:
            CliError: No such server is known, its settings are invalid, or it cannot be reached.
        """
        name = choices.server(spec)
        if name not in self._found:
            try:
                self._found[name] = self._find(name)
            except CliError as error:
                self._found[name] = error
            except (ValueError, yaml.YAMLError, operator_settings.SettingsError) as error:
                self._found[name] = CliError(str(error), exit_code=2)
        if isinstance(found := self._found[name], CliError):
            raise found
        return found

    def _find(self, name: str) -> Server:
        options = self._options
        server = operator_settings.load(options.config, os.environ, {}).servers.get(name)
        if options.url is not None:
            server = replace(server or Server(name), url=options.url)
        elif server is None and options.config is None:
            server = self._of_operator(name)
        if server is None or not server.url:
            raise CliError(f"No Prometheus server named {name!r} is configured. {_REMEDY}", exit_code=2)
        return replace(
            server,
            timeout_seconds=max(server.timeout_seconds, TIMEOUT_SECONDS),
            scrape_interval_seconds=options.scrape_seconds or server.scrape_interval_seconds,
        )

    def _of_operator(self, name: str) -> Server | None:
        namespace, service, _ = service_parts(self._options.operator_service)
        try:
            config_map = self._cluster.raw(CONFIG_MAPS.path(namespace, service))
        except KubeError as error:
            raise CliError(
                f"Cannot read the operator's settings in ConfigMap {namespace}/{service} ({error}). If the operator "
                f"runs elsewhere, set --operator-service. {_REMEDY}",
                exit_code=2,
            ) from error
        settings = texts(at(config_map, "data", "operator.yaml") or "")
        server = operator_settings.load(None, {}, {"prometheus": at(settings, "prometheus")}).servers.get(name)
        if server is None:
            return None
        # Files and proxies belong to the operator's pod. A ConfigMap must not make this command send a local file.
        without_secrets = Server(
            name,
            matchers=server.matchers,
            headers=server.headers,
            parameters=server.parameters,
            scrape_interval_seconds=server.scrape_interval_seconds,
            namespace_label=server.namespace_label,
            pod_label=server.pod_label,
            target_labels=server.target_labels,
            exporter_namespaces=server.exporter_namespaces,
        )
        return replace(without_secrets, url=self._reachable(server.url, namespace))

    def _reachable(self, url: str, operator_namespace: str) -> str:
        """Return the URL of a port-forward if the host is a Service, and otherwise the URL itself."""
        parts = urlsplit(url)
        host = _SERVICE_HOST.fullmatch(parts.hostname or "")
        if host is None:
            return url
        namespace = host["namespace"] or operator_namespace
        try:
            self._cluster.raw(f"/api/v1/namespaces/{namespace}/services/{host['name']}")
        except (NotFound, Forbidden):
            if not host["suffix"]:  # A public name can have two parts too.
                return url
        port = parts.port or (443 if parts.scheme == "https" else 80)
        return parts._replace(netloc=self._forward(namespace, host["name"], port)).geturl()

    def _forward(self, namespace: str, service: str, port: int) -> str:
        """Start `kubectl port-forward`, and return its local address."""
        command = ["kubectl", *self._cluster.kubectl_options, "--namespace", namespace, "port-forward"]
        command += ["--address=127.0.0.1", f"service/{service}", f":{port}"]
        problem = f"Cannot forward a port to the operator's Prometheus, Service {namespace}/{service}"
        try:
            process = subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True)  # noqa: S603 - no shell reads it
        except OSError as error:
            raise CliError(f"{problem}, because kubectl does not start ({error}). {_REMEDY}", exit_code=2) from error
        self._forwards.enter_context(process)
        self._forwards.callback(process.terminate)
        assert process.stdout is not None
        if address := _FORWARDING.match(process.stdout.readline()):
            return address[1]
        raise CliError(f"{problem} ({process.communicate()[1].strip()}). {_REMEDY}", exit_code=2)
