"""Waits until watch caches hold what the API server holds, so that a test does not depend on the delay of events."""

from __future__ import annotations

import asyncio
import time
from typing import Any
from weakref import WeakKeyDictionary

import requests

from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.cache import Cache
from agentscaler.kube.watch.reflector import Reflector
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.kube.snapshot import Snapshot

_current_at: WeakKeyDictionary[Reflector, str] = WeakKeyDictionary()
"""The revision at which each watch was last compared with a LIST. Most passes change nothing, and need no new one."""


def is_current(cache: Cache[Any], scope: str, snapshot: Snapshot) -> bool:
    try:
        found = [each["metadata"] for each in snapshot.items(cache.kind.resource, scope)]
    except requests.HTTPError:
        return False
    selected = (each for each in found if cache.kind.labels.matches(each.get("labels", {})))
    listed = {(each["namespace"], each["name"]): each for each in selected}
    spaces = {name: space for name, space in cache._namespaces.items() if scope in {"", name}}
    entries = {(namespace, name): e for namespace, space in spaces.items() for name, e in space.entries.items()}
    skipped = {(namespace, name) for namespace, space in spaces.items() for name in space.skipped}
    same_versions = (entry.version >= int(listed[key]["resourceVersion"]) for key, entry in entries.items())
    return listed.keys() == entries.keys() | skipped and all(same_versions)


async def catch_up(snapshot: Snapshot, *caches: Cache[Any]) -> None:
    """Wait until each watch has delivered all changes up to the snapshot, or has failed."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    await asyncio.sleep(0.002)
    for cache in caches:
        for scope, reflector in list(cache._reflectors.items()):
            while reflector.error is None and _current_at.get(reflector) != snapshot.revision:
                if is_current(cache, scope, snapshot):
                    _current_at[reflector] = snapshot.revision
                    break
                await asyncio.sleep(0.002)
                assert time.monotonic() < deadline, f"the cache of {cache.kind.resource.plural} never caught up"
                snapshot = snapshot.moved_to()  # The cache may be ahead of it.


def failed_watches(targets: Targets) -> list[str]:
    """Return the errors of the watches that are not open, except for optional kinds that are not installed."""
    errors = (each.error for cache in targets.sources.caches for each in cache._reflectors.values())
    return [str(error) for error in errors if error is not None and error.status != 404]


async def abort_closing_connections() -> None:
    """Abort the TLS connections of stopped watches, because a test's event loop ends before the server replies."""
    for _ in range(3):  # lets the cancelled tasks close their connections
        await asyncio.sleep(0)
    for transport in list(asyncio.get_running_loop()._transports.values()):
        if isinstance(transport.get_protocol(), asyncio.sslproto.SSLProtocol):
            transport.abort()
    await asyncio.sleep(0)
