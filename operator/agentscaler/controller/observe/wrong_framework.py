"""Detects pods that are scraped but export none of their framework's metrics, and reports what they export instead."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.signature import metrics_mismatch
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest
from agentscaler.tasks.background import BackgroundReads

FIRST_CHECK_SECONDS: Final = 60.0
"""How long scraped pods may export nothing. Some agents export a metric only after its first event."""
RECHECK_SECONDS: Final = 600.0
"""Time between two queries for one object."""
MAX_QUERIES_PER_PASS: Final = 5
"""Limit on the queries per pass. After a change to the scrape configuration, all objects may be affected."""
PATIENCE_SECONDS: Final = 0.5
"""How long a pass waits for these queries. A later result appears in the object's next pass."""


@dataclass(slots=True)
class _Note:
    request: SignalRequest
    since: float
    asked_at: float = float("-inf")
    message: str = ""


class FrameworkCheck:
    """Tracks the objects whose pods export none of the expected metrics.

    Args:
        collector: Queries the servers.
    """

    def __init__(self, collector: Collector) -> None:
        self._collector = collector
        self._notes: dict[str, _Note] = {}
        self._queries: BackgroundReads[str] = BackgroundReads()

    async def annotate(
        self, requests: Collection[SignalRequest], observations: Mapping[str, Observation], now: float
    ) -> dict[str, Observation]:
        """Return the observations, with a WrongFramework problem added for objects whose pods export other metrics.

        Args:
            requests: The objects of this pass.
            observations: By UID.
            now: Unix seconds.
        """
        annotated = dict(observations)
        due: list[_Note] = []
        for request in requests:
            seen = observations.get(request.uid)
            if seen is None or not _is_silent(seen):
                self._notes.pop(request.uid, None)
                continue
            note = self._notes.get(request.uid)
            if note is None or note.request != request:
                note = self._notes[request.uid] = _Note(request, now)
            if now - note.since >= FIRST_CHECK_SECONDS and now - note.asked_at >= RECHECK_SECONDS:
                due.append(note)
        queries = {note.request.uid: partial(self._ask, note, now) for note in due[:MAX_QUERIES_PER_PASS]}
        await self._queries.run(queries, time.monotonic() + PATIENCE_SECONDS)
        for request in requests:
            note = self._notes.get(request.uid)
            if note is not None and note.message:
                seen = annotated[request.uid]
                problem = (str(Reason.WRONG_FRAMEWORK), note.message)
                annotated[request.uid] = replace(seen, problems=(problem, *seen.problems))
        return annotated

    def forget(self, uid: str) -> None:
        """Remove a deleted object."""
        self._notes.pop(uid, None)

    def close(self) -> None:
        """Abandon the queries in progress."""
        self._queries.close()

    async def _ask(self, note: _Note, now: float) -> None:
        note.asked_at = now
        names = await self._collector.agent_names(note.request, now)
        if names is not None:
            note.message = metrics_mismatch(note.request.preset, names)


def _is_silent(seen: Observation) -> bool:
    """Return whether pods are scraped successfully but there is no series about runs, not even an old one."""
    empty = all(
        seen.signal(name).health is Health.EMPTY for name in (SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_600)
    )
    return empty and (seen.value(SignalName.TARGETS_UP) or 0) > 0
