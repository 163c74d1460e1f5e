"""The operator's configuration. Flags override environment variables, which override the YAML file."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError, field_validator, model_validator
from pydantic.alias_generators import to_camel, to_snake

from agentscaler import __version__
from agentscaler.api.platform import NO_PLATFORM, Platform
from agentscaler.files.text_files import read_text
from agentscaler.files.yaml_files import invisible_cause, texts
from agentscaler.signals.client.servers import Server

PREFIX = "AGENTSCALER_"
MAX_SHARDS = 16
_SERVER = TypeAdapter(Server)
_SERVER_FIELDS = tuple(field.name for field in fields(Server))


class SettingsError(ValueError):
    """The configuration is invalid. The message names each field and the remedy."""


class OperatorSettings(BaseModel):
    """The operator's settings.

    A name is spelled `tickSeconds` in YAML and AGENTSCALER_TICK_SECONDS in the environment.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True)

    prometheus: dict[str, Server] = Field(default_factory=dict)
    """Prometheus servers, by the name that `spec.prometheus` uses. No other server is ever queried."""
    default_server: str = ""
    """The server for objects that do not name one. Default: the server called `default`, or else the only server."""
    namespaces: tuple[str, ...] = ()
    """The namespaces to watch. Empty means the whole cluster."""
    kubeconfig: str | None = None
    """Path of a kubeconfig. Default: the ServiceAccount in a cluster, otherwise KUBECONFIG or `~/.kube/config`."""
    tick_seconds: Annotated[float, Field(ge=1, le=60)] = 5.0
    """Seconds between two reconcile passes. Each object is reconciled at its own interval."""
    resync_seconds: Annotated[float, Field(ge=10, le=3600)] = 300.0
    """Seconds between two full lists of all AgentDeployments."""
    writes_per_second: Annotated[float, Field(gt=0, le=10_000)] = 100.0
    """Limit on the average rate of writes to the API server."""
    write_burst: Annotated[int, Field(ge=1, le=10_000)] = 200
    """Number of writes to the API server that may be sent in a burst."""
    leader_election: bool = False
    """Whether to use leader election. One replica is active, and the others take over when its Lease expires."""
    lease_namespace: str = ""
    """Namespace of the Lease. Default: the namespace of the operator's pod."""
    lease_name: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$")] = "agentscaler"
    """Name of the Lease. Operators that use the same Lease elect one leader."""
    lease_duration_seconds: Annotated[int, Field(ge=3, le=600)] = 15
    """Seconds that a standby waits for a leader that has stopped renewing the Lease."""
    renew_deadline_seconds: Annotated[float, Field(ge=1, le=600)] = 10.0
    """Seconds without a renewal after which the leader steps down. A request for the Lease may take half as long."""
    retry_period_seconds: Annotated[float, Field(ge=0.1, le=600)] = 2.0
    """Seconds between two attempts to acquire or renew the Lease."""
    shards: Annotated[int, Field(ge=1, le=MAX_SHARDS)] = 1
    """Number of shards into which the namespaces are divided. The replicas share them evenly, with one Lease each."""
    peer_address: str = ""
    """IP address at which the other replicas reach this one for /records, with shards. Default: `healthAddress`."""
    gate_image: Annotated[str, Field(min_length=1)] = f"agentscaler.dev/operator:{__version__}"
    """Image of the gate sidecar. Default: the operator's own image."""
    generated: Platform = NO_PLATFORM
    """Labels and gate defaults for the objects that the operator generates."""
    health_address: str = ""
    """Listen address for /livez, /readyz, /metrics and /records. Empty or `::`: all IPv4 and IPv6 addresses."""
    health_port: Annotated[int, Field(ge=0, le=65535)] = 8080
    """Listen port for these endpoints. 0 selects a free port."""
    log_format: Literal["json", "text"] = "json"
    """Log format: one JSON object per line, or readable text."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """Minimum log level."""
    object_metrics: bool = False
    """Whether /metrics has gauges for each AgentDeployment. With many objects, this adds many series."""
    private_records: bool = True
    """Whether /records responds only to a port-forward and to the other replicas, and not to any other pod."""

    @field_validator("prometheus", mode="before")
    @classmethod
    def _servers(cls, value: Any) -> Any:
        if not isinstance(value, Mapping):
            message = "must be a mapping of names to servers, for example {default: {url: http://prometheus:9090}}"
            raise ValueError(message)  # noqa: TRY004 (pydantic collects ValueErrors)
        return {
            str(name): _server(str(name), {} if specified is None else specified) for name, specified in value.items()
        }

    @field_validator("namespaces", mode="before")
    @classmethod
    def _listed(cls, value: Any) -> Any:
        """Split a comma-separated list from the environment."""
        return [part.strip() for part in value.split(",") if part.strip()] if isinstance(value, str) else value

    @model_validator(mode="after")
    def _default_server_exists(self) -> OperatorSettings:
        if self.default_server and self.default_server not in self.prometheus:
            known = ", ".join(sorted(self.prometheus)) or "the servers there (none is defined yet)"
            raise ValueError(
                f"defaultServer {self.default_server!r} is not defined under prometheus; use one of {known}"
            )
        return self

    @model_validator(mode="after")
    def _shards_have_leases(self) -> OperatorSettings:
        if self.shards > 1 and not self.leader_election:
            raise ValueError(
                f"shards is {self.shards}, which requires leaderElection; set leaderElection to true, or shards to 1"
            )
        return self

    @model_validator(mode="after")
    def _leader_steps_down_before_its_lease_ends(self) -> OperatorSettings:
        if self.lease_duration_seconds <= self.renew_deadline_seconds:
            raise ValueError("leaseDurationSeconds must be greater than renewDeadlineSeconds; raise it")
        if self.renew_deadline_seconds < 2 * self.retry_period_seconds:
            raise ValueError("renewDeadlineSeconds must be at least twice retryPeriodSeconds; raise it")
        return self

    @property
    def servers(self) -> dict[str, Server]:
        """All servers by name, with the default server also under `default`."""
        chosen = self.default_server or (next(iter(self.prometheus)) if len(self.prometheus) == 1 else "default")
        aliased = {"default": self.prometheus[chosen]} if chosen in self.prometheus else {}
        return {**self.prometheus, **aliased}


def load(config: Path | None, environ: Mapping[str, str], flags: Mapping[str, Any]) -> OperatorSettings:
    """Read the settings from the file, the environment and the flags. Servers of the same name are merged by field.

    Args:
        config: The YAML file, or None.
        environ: The environment. A variable is `AGENTSCALER_` plus a field's name in capitals.
            `AGENTSCALER_PROMETHEUS_URL` is the URL of the server `default`, and `AGENTSCALER_NAMESPACES` is a
            comma-separated list.
        flags: Values by field name. None means that the flag was not given.

    Raises:
        SettingsError: A field is invalid or unknown, or the file cannot be read.
    """
    merged = _from_file(config)
    servers = merged.pop("prometheus", None) or {}
    for source in (_from_environment(environ), {key: value for key, value in flags.items() if value is not None}):
        servers = _merged_servers(servers, source.pop("prometheus", {}))
        merged.update(source)
    try:
        return OperatorSettings.model_validate({**merged, "prometheus": servers})
    except ValidationError as error:
        raise SettingsError("; ".join(_explain(dict(detail)) for detail in error.errors(include_url=False))) from None


def _from_file(config: Path | None) -> dict[str, Any]:
    if config is None:
        return {}
    try:
        # Scalars stay strings until the model converts them: `0042` may be the name of a tenant.
        text = read_text(config)
        content = texts(text)
    except (OSError, ValueError) as error:
        raise SettingsError(f"{config}: {error}") from error
    except yaml.YAMLError as error:
        if cause := invisible_cause(error, text):
            raise SettingsError(f"{config}, line {cause[0] + 1}: invalid YAML: {cause[1]}") from None
        # The error's own message quotes the line, which may contain a secret.
        raise SettingsError(f"{config}{_place(error)}: invalid YAML") from None
    if content is None:
        return {}
    if not isinstance(content, dict):
        raise SettingsError(f"{config}: the file must contain a mapping of settings, for example `tickSeconds: 5`")
    return {to_snake(str(key)): value for key, value in content.items()}


def _place(error: Exception) -> str:
    mark = getattr(error, "problem_mark", None)
    return f", line {mark.line + 1}, column {mark.column + 1}" if mark is not None else ""


def _from_environment(environ: Mapping[str, str]) -> dict[str, Any]:
    specified: dict[str, Any] = {
        name: environ[PREFIX + name.upper()]
        for name in OperatorSettings.model_fields
        if name not in {"prometheus", "generated"} and PREFIX + name.upper() in environ
    }
    if url := environ.get(f"{PREFIX}PROMETHEUS_URL"):
        specified["prometheus"] = {"default": {"url": url}}
    return specified


def _merged_servers(low: Any, high: Any) -> Any:
    """Merge two sets of servers by field. Input of any other shape is passed on for the model to reject."""
    if not isinstance(low, Mapping) or not isinstance(high, Mapping):
        return high or low
    merged = {**low, **high}
    for name, over in high.items():
        under = low.get(name)
        if isinstance(under, Mapping) and isinstance(over, Mapping):
            merged[name] = {**under, **over}
    return merged


def _server(name: str, specified: Any) -> Server:
    if isinstance(specified, Server):
        return specified
    if not isinstance(specified, Mapping):
        raise ValueError(f"{name}: must be a mapping of fields, for example {{url: http://prometheus:9090}}")  # noqa: TRY004 (as above)
    values = {to_snake(str(key)): value for key, value in specified.items() if value is not None}
    if unknown := sorted(values.keys() - set(_SERVER_FIELDS)):
        raise ValueError(f"{name}.{to_camel(unknown[0])}: unknown field; remove it or correct its name")
    pairs = {key: tuple(value.items()) for key, value in values.items() if isinstance(value, Mapping)}
    try:
        return _SERVER.validate_python({**values, **pairs, "name": name})
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        field, *rest = first["loc"] or ("",)
        if field in pairs and rest:
            rest = [pairs[field][int(rest[0])][0]]  # Report the entry's key instead of its index.
        place = ".".join([name, *([to_camel(str(field))] if field else []), *map(str, rest)])
        raise ValueError(f"{place}: {first['msg'].removeprefix('Value error, ')}") from None


def _explain(detail: Mapping[str, Any]) -> str:
    field, *rest = detail["loc"] or ("settings",)
    path = ".".join([to_camel(str(field)), *(str(part) for part in rest)])
    remedy = "; remove it or correct its name" if detail["type"] == "extra_forbidden" else ""
    return f"{path}: {str(detail['msg']).removeprefix('Value error, ')}{remedy}"
