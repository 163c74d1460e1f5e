"""The settings that make kopf a plain watcher, which writes nothing to the objects."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import repeat
from typing import Any

import kopf

from agentscaler.kube.watch.kopf_session import MIN_PAGE_OBJECTS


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
