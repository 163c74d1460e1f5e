"""One reconcile pass: what its stages may read, and status during a write that fails repeatedly."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import agentscaler
from agentscaler.controller.decide import decisions
from agentscaler.controller.loop import Loop
from agentscaler.controller.observe.batch import Reading
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.kube.client.api import Listing
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.client.paths import access
from agentscaler.kube.watch.store import Store
from agentscaler.stored.decision_records import Records
from agentscaler.telemetry.metrics import Telemetry
from tests.support.controller.status import body, inputs, live
from tests.support.core.worlds import START, TARGET


class Api:
    """A fake API server on which only writes of the replica count fail."""

    def is_congested(self, _namespace: str) -> bool:
        return False

    def __init__(self, stored: dict[str, Any]) -> None:
        self.stored = stored
        self.reasons: list[str] = []

    async def list(self, *_: Any, **__: Any) -> Listing:
        return Listing([], "1")

    async def create(self, path: str, made: dict[str, Any], **_: Any) -> dict[str, Any]:
        return {**made, "metadata": {**made["metadata"], "uid": path, "resourceVersion": "1"}}

    async def patch(self, path: str, changes: Any, **_: Any) -> dict[str, Any]:
        if path.endswith("/scale"):
            raise Unavailable("no answer", access=access("PATCH", path))
        self.stored = {**self.stored, "status": changes[-1]["value"]}
        self.reasons += [each["reason"] for each in self.stored["status"]["conditions"] if each["type"] == "Ready"]
        return self.stored


async def test_failing_scale_in_is_reported_after_a_minute_without_flapping(monkeypatch) -> None:
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "one"}
    api, store = Api(body(template=None, scaleTargetRef=reference)), Store()
    store.put(api.stored)
    collector = Mock(pods_in_flight=AsyncMock(return_value={}))
    targets = Mock(namespaces=(), rival=Mock(return_value=None))
    loop = Loop(store=store, targets=targets, collector=collector, api=api, records=Records(), telemetry=Telemetry())
    tracked = TrackedObject(*store.snapshot())
    for tick in range(20):
        (record,) = store.snapshot()
        made = inputs(now=START + 5.0 * tick, seen=live(3, 3))
        assert made.decision is not None
        fewer = replace(made.decision, settings=replace(made.decision.settings, replicas=2))
        made = replace(made, record=record, decision=fewer, target=TARGET)
        monkeypatch.setattr(decisions, "propose", Mock(return_value=made))
        await loop._reconcile(WorkItem(tracked, is_decision_due=True), Reading(made.live, made.observation), made.now)
        if tick == 15:
            api.reasons.clear()
    assert set(api.reasons) <= {"WriteFailed"}
    (ready,) = (each for each in api.stored["status"]["conditions"] if each["type"] == "Ready")
    assert ready["reason"] == "WriteFailed"


def test_only_the_resolve_stage_and_the_sweeps_for_deleted_objects_read_the_unresolved_spec():
    root = Path(agentscaler.__file__).parent
    files = root.glob("controller/**/*.py")
    readers = {file.name for file in files if re.search(r"record\.spec\b", file.read_text())}
    assert readers == {"resolve.py", "leftover_marks.py", "abandoned_sleepers.py"}
