"""Uses kopf only as a watcher that puts each event into the store.

There are no timers, daemons, indexes, finalizers or change handlers, because each costs CPU permanently or writes to
every object. With 5,000 objects, an index takes 122 s of CPU at startup, timers take 9 % of a core permanently, and a
finalizer is one write per object. These events take 3.4 s once.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import repeat
from typing import Any, Final

import kopf
from kubernetes import client
from kubernetes.client.rest import is_socks_proxy_url
from kubernetes.config import ConfigException

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch.kopf_session import MIN_PAGE_OBJECTS, Session
from agentscaler.kube.watch.store import Store
from agentscaler.tls import verify_like_kubectl

LOGIN_SECONDS: Final = 300
"""How often credentials are reloaded. Token files are rotated long before they expire."""


class NullDiffBase(kopf.DiffBaseStorage):
    """Stores no last-handled state, because no handler needs a diff."""

    def build(self, **_: Any) -> Any:
        """Return an empty essence, which avoids a deep copy of the object."""
        return {}

    def fetch(self, **_: Any) -> None:
        """Return nothing, since nothing is stored."""

    def store(self, **_: Any) -> None:
        """Store nothing, since an annotation would be a write to every object."""


class NullProgress(kopf.ProgressStorage):
    """Stores no handler progress, because no handler has several steps."""

    def fetch(self, **_: Any) -> None:
        """Return nothing, since nothing is stored."""

    def store(self, **_: Any) -> None:
        """Store nothing."""

    def purge(self, **_: Any) -> None:
        """Do nothing, since nothing is stored."""

    def touch(self, **_: Any) -> None:
        """Do nothing, since no handler is ever delayed."""

    def clear(self, *, essence: Any) -> Any:
        """Return the essence unchanged."""
        return essence


@dataclass(frozen=True, kw_only=True)
class Login(kopf.ConnectionInfo):
    """Kopf's connection info plus the kubeconfig's `tls-server-name`, for which kopf has no field."""

    tls_server_name: str | None = None

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return a context that requests and verifies `tls_server_name`, whichever host it connects to."""
        context = verify_like_kubectl(super().as_ssl_context())
        if self.tls_server_name:
            wrap, name = context.wrap_bio, self.tls_server_name

            def wrap_bio(*buffers: Any, **options: Any) -> ssl.SSLObject:
                return wrap(*buffers, **{**options, "server_hostname": name})

            context.wrap_bio = wrap_bio  # type: ignore[method-assign]  # asyncio calls nothing else of it
        return context


def login(configuration: client.Configuration) -> Login:
    """Return connection info for kopf from the configuration that the rest of the operator uses.

    Args:
        configuration: From `load_configuration`. The token is read again on each call.
    """
    scheme, _space, token = (configuration.get_api_key_with_prefix("BearerToken") or "").partition(" ")
    # Expire at fixed multiples: kopf gives up on rejected credentials, which it identifies by all their fields.
    until = (time.time() // LOGIN_SECONDS + 1) * LOGIN_SECONDS
    return Login(
        server=configuration.host,
        ca_path=configuration.ssl_ca_cert,
        insecure=not configuration.verify_ssl,
        username=configuration.username or None,
        password=configuration.password or None,
        scheme=scheme or None,
        token=token or None,
        certificate_path=configuration.cert_file,
        private_key_path=configuration.key_file,
        proxy_url=configuration.proxy,
        tls_server_name=configuration.tls_server_name,
        expiration=datetime.fromtimestamp(until, UTC),
    )


def registry(store: Store, configuration: client.Configuration) -> kopf.OperatorRegistry:
    """Return the handlers, bound to a store and to the operator's credentials.

    Args:
        store: Receives the listed objects and the watch events.
        configuration: From `load_configuration`.

    Raises:
        ConfigException: The configured proxy is a SOCKS proxy, which the watch does not support.
    """
    if is_socks_proxy_url(configuration.proxy):  # type: ignore[no-untyped-call]  # untyped library
        raise ConfigException(
            "Watches do not work through a SOCKS proxy. Set an HTTP proxy in proxy-url or HTTPS_PROXY."
        )
    handlers = kopf.OperatorRegistry()

    @kopf.on.login(registry=handlers)
    def log_in(**_: Any) -> Session:
        return Session.of(login(configuration), store.put)

    group, version, plural = AGENT_DEPLOYMENTS.group, AGENT_DEPLOYMENTS.version, AGENT_DEPLOYMENTS.plural

    @kopf.on.event(group, version, plural, registry=handlers)  # type: ignore[arg-type]  # kopf's protocol wants every keyword spelt out
    async def observe(event: dict[str, Any], **_: Any) -> None:
        store.apply(event["type"], event["object"])
        event["object"].pop("spec", None)  # kopf's worker keeps the event until it has been idle for a while.

    return handlers


class Backoffs:
    """Endless retry delays in seconds, so that an API server outage does not end the process."""

    def __iter__(self) -> Iterator[float]:
        """Yield delays that rise to ten seconds."""
        yield from (1.0, 1.0, 2.0, 3.0, 5.0, 8.0)
        yield from repeat(10.0)


def settings() -> kopf.OperatorSettings:
    """Return kopf's settings: no writes, no scans, no peering, paged LISTs, no task per idle object."""
    kopf_settings = kopf.OperatorSettings()
    kopf_settings.scanning.disabled = True
    kopf_settings.peering.standalone = True
    kopf_settings.posting.enabled = False
    kopf_settings.persistence.diffbase_storage = NullDiffBase()
    kopf_settings.persistence.progress_storage = NullProgress()
    kopf_settings.queueing.worker_limit = 100
    kopf_settings.queueing.idle_timeout = 0.05
    kopf_settings.watching.chunk_size = MIN_PAGE_OBJECTS
    kopf_settings.watching.server_timeout = 300
    kopf_settings.networking.request_timeout = 30
    kopf_settings.networking.connect_timeout = 5
    kopf_settings.networking.error_backoffs = Backoffs()
    return kopf_settings
