"""kopf as a watcher: each event goes into the store, and nothing else happens here.

No timer, daemon, index, finalizer or change handler: each of them costs CPU for ever or writes to every object. With
5,000 objects an index takes 122 s of CPU at the start, timers take 9 % of a core for ever, and a finalizer is a write
to each; these events take 3.4 s once.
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
from agentscaler.kube.watch.store import Store

LOGIN_SECONDS: Final = 300
"""Tokens are renewed in their files long before they end; Kubernetes asks for a look every few minutes."""


class NullDiffBase(kopf.DiffBaseStorage):
    """Keeps no last-handled state: nobody asks kopf what has changed."""

    def build(self, **_: Any) -> Any:
        """Nothing to compare with, and no deep copy of the object."""
        return {}

    def fetch(self, **_: Any) -> None:
        """Nothing was kept."""

    def store(self, **_: Any) -> None:
        """Keep nothing: an annotation would be a write on each object."""


class NullProgress(kopf.ProgressStorage):
    """Keeps no progress of handlers: there are none that could be half done."""

    def fetch(self, **_: Any) -> None:
        """Nothing was kept."""

    def store(self, **_: Any) -> None:
        """Keep nothing."""

    def purge(self, **_: Any) -> None:
        """There is nothing to remove."""

    def touch(self, **_: Any) -> None:
        """Wake nobody up."""

    def clear(self, *, essence: Any) -> Any:
        """There is nothing of ours in it."""
        return essence


@dataclass(frozen=True, kw_only=True)
class Login(kopf.ConnectionInfo):
    """What kopf connects with, and `tls-server-name` of the kubeconfig, for which kopf has no field."""

    tls_server_name: str | None = None

    def as_ssl_context(self) -> ssl.SSLContext:
        """A context that asks for that name, and checks it, whatever host the connection goes to."""
        context = super().as_ssl_context()
        if self.tls_server_name:
            wrap, name = context.wrap_bio, self.tls_server_name

            def wrap_bio(*buffers: Any, **options: Any) -> ssl.SSLObject:
                return wrap(*buffers, **{**options, "server_hostname": name})

            context.wrap_bio = wrap_bio  # type: ignore[method-assign]  # asyncio calls nothing else of it
        return context


def login(configuration: client.Configuration) -> Login:
    """The connection that kopf has to use: the one that all of the operator uses.

    Args:
        configuration: From `load_configuration`; the token is read anew at each call.
    """
    scheme, _space, token = (configuration.get_api_key_with_prefix("BearerToken") or "").partition(" ")
    # At whole multiples: kopf gives up on credentials that were refused before, and knows them by all of their fields.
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
    """The handlers, bound to a store and to the credentials that all of the operator uses.

    Args:
        store: Where events go.
        configuration: From `load_configuration`.

    Raises:
        ConfigException: The watch cannot go through such a proxy.
    """
    if is_socks_proxy_url(configuration.proxy):  # type: ignore[no-untyped-call]  # theirs
        raise ConfigException(
            "Watches do not work through a SOCKS proxy. Set an HTTP proxy in proxy-url or HTTPS_PROXY."
        )
    handlers = kopf.OperatorRegistry()

    @kopf.on.login(registry=handlers)
    def log_in(**_: Any) -> kopf.ConnectionInfo:
        return login(configuration)

    group, version, plural = AGENT_DEPLOYMENTS.group, AGENT_DEPLOYMENTS.version, AGENT_DEPLOYMENTS.plural

    @kopf.on.event(group, version, plural, registry=handlers)  # type: ignore[arg-type]  # kopf's protocol wants every keyword spelt out
    async def observe(event: dict[str, Any], **_: Any) -> None:
        body = event["object"]
        if event["type"] == "DELETED":
            store.delete(body["metadata"]["uid"])
        else:
            store.put(body)

    return handlers


class Backoffs:
    """Pauses between attempts to reach the API server, in seconds, without end: an outage is no reason to die."""

    def __iter__(self) -> Iterator[float]:
        """Rising to ten seconds."""
        yield from (1.0, 1.0, 2.0, 3.0, 5.0, 8.0)
        yield from repeat(10.0)


def settings() -> kopf.OperatorSettings:
    """Settings of kopf: no writes, no scans, no peering, small pages, no task per idle object."""
    chosen = kopf.OperatorSettings()
    chosen.scanning.disabled = True
    chosen.peering.standalone = True
    chosen.posting.enabled = False
    chosen.persistence.diffbase_storage = NullDiffBase()
    chosen.persistence.progress_storage = NullProgress()
    chosen.queueing.worker_limit = 100
    chosen.queueing.idle_timeout = 0.05
    chosen.watching.chunk_size = 500
    chosen.watching.server_timeout = 300
    chosen.networking.request_timeout = 30
    chosen.networking.connect_timeout = 5
    chosen.networking.error_backoffs = Backoffs()
    return chosen
