"""The kopf handlers. They only record each event of an AgentDeployment in the store.

The control loop in `controller/loop.py` reads the store, so that one pass can decide many objects together.

There are no timers, daemons, indexes, finalizers or change handlers, because each costs CPU permanently or writes to
every object. An index costs CPU at each start, a timer runs for each object even while nothing changes, and a finalizer
is one write per object. Recording an event costs CPU only when an object is listed or changes. `make bench-scale`
measures the operator with many objects.
"""

from __future__ import annotations

from typing import Any

import kopf
from kubernetes import client
from kubernetes.client.rest import is_socks_proxy_url
from kubernetes.config import ConfigException

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch.kopf_session import Session
from agentscaler.kube.watch.login import login
from agentscaler.kube.watch.store import Store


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

    group = AGENT_DEPLOYMENTS.group
    version = AGENT_DEPLOYMENTS.version
    plural = AGENT_DEPLOYMENTS.plural

    @kopf.on.event(group, version, plural, registry=handlers)  # type: ignore[arg-type]  # kopf's protocol wants every keyword spelt out
    async def observe(event: dict[str, Any], **_: Any) -> None:
        store.apply(event["type"], event["object"])
        event["object"].pop("spec", None)  # kopf's worker keeps the event until it has been idle for a while.

    return handlers
