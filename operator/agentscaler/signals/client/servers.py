"""The configured Prometheus servers. No other server is ever queried."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from pydantic.alias_generators import to_camel

from agentscaler.api.signals import WINDOWS_SECONDS
from agentscaler.api.values import LABEL_NAME
from agentscaler.signals.client import placeholders

MIN_SCRAPES_IN_WINDOW: Final = 4
"""A rate over fewer scrapes is noisy, and one failed scrape can leave it without a value."""

DEFAULT_INTERVAL_SECONDS: Final = 15
"""The scrape interval that is assumed until one is detected."""

REPLICA_LABELS: Final = ("prometheus_replica", "__replica__")
"""Labels that distinguish the replicas of an HA Prometheus, as the Prometheus Operator and Mimir name them.

Thanos' customary `replica` is missing on purpose: applications use it too, for series that must be added up.
"""

_HEADER = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_LABEL = re.compile(LABEL_NAME)


@dataclass(frozen=True, slots=True)
class Server:
    """How to reach one Prometheus, Thanos, Mimir or VictoriaMetrics server, and how its series are labeled.

    Secrets are files that are read again for each request or when they change, because tokens and certificates rotate.
    A missing file or URL is not an error here: see `credentials.lacking`. Proxy variables and `.netrc` are ignored.

    Raises:
        ValueError: A field is invalid. The message names the field and the remedy.
    """

    name: str
    url: str = ""
    """The HTTP or HTTPS URL, without `/api/v1`. Empty if it is not configured yet."""
    matchers: tuple[tuple[str, str], ...] = ()
    """Exact label values that every series must have, for example `cluster` on a server for several clusters."""
    headers: tuple[tuple[str, str], ...] = ()
    """Headers for each request, for example `X-Scope-OrgID`."""
    header_files: tuple[tuple[str, str], ...] = ()
    """Headers whose values are read from files."""
    bearer_token_file: str | None = None
    username: str | None = None
    username_file: str | None = None
    password_file: str | None = None
    ca_file: str | None = None
    cert_file: str | None = None
    key_file: str | None = None
    proxy_url: str = ""
    """The HTTP proxy for all queries. Empty: they are sent directly."""
    timeout_seconds: float = 5.0
    """Limit for each query, from the moment it is sent."""
    scrape_interval_seconds: int | None = None
    """Scrape interval of the agents, which sets staleness limits and the shortest rate window. None: detect it."""
    namespace_label: str = "namespace"
    pod_label: str = "pod"
    target_labels: tuple[str, ...] = ("job", "instance")
    """Labels that distinguish two scrapes of one pod, in addition to `REPLICA_LABELS`."""
    max_response_bytes: int = 64 * 1024 * 1024
    parameters: tuple[tuple[str, str], ...] = ()
    """URL parameters for each query, such as `dedup` or `namespace` for a proxy. They must not contain secrets."""

    demand_templates: tuple[tuple[str, str], ...] = ()
    """PromQL for external demand, by name, with placeholders such as `queue="${queue}"`.

    `${namespace}` and `${name}` are those of the object. `matchers` are not added to a template.
    """
    exporter_namespaces: tuple[str, ...] = ()
    """Namespaces of shared brokers, whose metrics every object may read with a built-in demand template."""

    def __post_init__(self) -> None:
        if self.url:
            self._check_url()
        proxy = urlsplit(self.proxy_url)
        if self.proxy_url and (proxy.scheme not in {"http", "https"} or not proxy.hostname or "@" in proxy.netloc):
            raise ValueError(f"server {self.name}: proxyUrl must have the form http://host:port, without credentials")
        for label in self.labels:
            if not _LABEL.fullmatch(label):
                raise ValueError(
                    f"server {self.name}: {label!r} is not a valid label name; "
                    "use letters, digits, '_', '.', '/' and '-'"
                )
        for field in ("timeout_seconds", "scrape_interval_seconds", "max_response_bytes"):
            if (value := getattr(self, field)) is not None and value <= 0:
                raise ValueError(f"server {self.name}: {to_camel(field)} must be greater than 0")
        for name, promql in self.demand_templates:
            try:
                placeholders.check(name, promql)
            except ValueError as error:
                raise ValueError(f"server {self.name}: {error}") from None
        self._check_credentials()

    def _check_url(self) -> None:
        parts = urlsplit(self.url)
        if parts.scheme not in {"http", "https"} or not parts.hostname:
            raise ValueError(f"server {self.name}: url must have the form http://host:port or https://host:port")
        if parts.username or parts.password:
            raise ValueError(f"server {self.name}: url must not contain credentials; use username and passwordFile")

    def _check_credentials(self) -> None:
        user = self.username or self.username_file
        if self.username and self.username_file:
            raise ValueError(f"server {self.name}: username and usernameFile are mutually exclusive")
        if self.bearer_token_file and (user or self.password_file):
            raise ValueError(f"server {self.name}: bearerTokenFile and basic authentication are mutually exclusive")
        if bool(user) != bool(self.password_file):
            raise ValueError(f"server {self.name}: basic authentication requires both username and passwordFile")
        if self.key_file and not self.cert_file:
            raise ValueError(f"server {self.name}: keyFile requires certFile")
        for name, value in self.headers:
            # The value is omitted because it may be a secret.
            if not _HEADER.fullmatch(name) or not (value.isascii() and value.isprintable()):
                raise ValueError(
                    f"server {self.name}: header {name!r} or its value is not valid; use one line of ASCII"
                )
        names = [name.lower() for name, _ in (*self.headers, *self.header_files)]
        if bad := next((name for name, _ in self.header_files if not _HEADER.fullmatch(name)), ""):
            raise ValueError(f"server {self.name}: {bad!r} is not a valid header name; use letters, digits and '-'")
        if twice := next((name for name in names if names.count(name) > 1), ""):
            raise ValueError(f"server {self.name}: header {twice} is set twice; remove one of the two")
        if "authorization" in names and (self.bearer_token_file or user):
            raise ValueError(
                f"server {self.name}: the Authorization header and other credentials are mutually exclusive"
            )

    @property
    def labels(self) -> tuple[str, ...]:
        """The configured labels that appear in the queries of all objects."""
        return (self.namespace_label, self.pod_label, *self.target_labels, *(label for label, _ in self.matchers))

    @property
    def scrape_labels(self) -> tuple[str, ...]:
        """All labels that distinguish scrapes of one pod. Series that differ only in these are counted once."""
        return tuple(dict.fromkeys((*self.target_labels, *REPLICA_LABELS)))

    @property
    def interval_seconds(self) -> int:
        """The configured scrape interval, or the default."""
        return self.scrape_interval_seconds or DEFAULT_INTERVAL_SECONDS

    @property
    def stale_after_seconds(self) -> float:
        """The age beyond which a sample is stale: three scrape intervals, and at least 10 s."""
        return max(3.0 * self.interval_seconds, 10.0)

    def window(self, seconds: int) -> int:
        """Return the window to use instead of `seconds`: the next fixed window that contains enough scrapes."""
        return rate_window(seconds, self.interval_seconds)


def rate_window(seconds: int, interval_seconds: int) -> int:
    """Return the shortest fixed window that covers `seconds` and contains enough scrapes at this interval."""
    shortest = max(seconds, MIN_SCRAPES_IN_WINDOW * interval_seconds)
    return next((window for window in WINDOWS_SECONDS if window >= shortest), WINDOWS_SECONDS[-1])
