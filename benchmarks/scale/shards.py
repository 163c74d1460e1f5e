"""Two operators share the objects, and then one of them is killed."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from dataclasses import replace

from benchmarks.scale.fleet import INTERVAL_SECONDS
from benchmarks.scale.stage import MeasuredComponents, Operator
from benchmarks.scale.window import Row, Window
from harness.process import wait_until

BALANCE_SECONDS = 300.0
RESTORE_SECONDS = 60.0
"""The time that an operator gets to read the history of a shard that it has acquired."""
FAILOVER_SECONDS = 120.0
POLL_SECONDS = 2.0
_HELD = re.compile(r'^agentscaler_\w+\{shard="\d+"\} 1', re.MULTILINE)


def measure_shards(stage: MeasuredComponents, rest_seconds: float) -> Iterator[Row]:
    """Replace the operator with two. Yield a row for each at rest, and one for the survivor."""
    stage.operator.process.stop()
    survivor, victim = both = [stage.start_operator(shards=2) for _ in range(2)]

    def is_balanced() -> bool:
        return all(len(_HELD.findall(stage.get(each, "/metrics").text)) == 1 for each in both)

    wait_until(is_balanced, BALANCE_SECONDS, "one shard for each operator", every_seconds=POLL_SECONDS)
    time.sleep(RESTORE_SECONDS)
    with Window(stage, survivor) as first, Window(stage, victim) as second:
        time.sleep(rest_seconds)
    yield first.row("pod 1", not_ready_objects=stage.not_ready)
    yield second.row("pod 2", not_ready_objects=stage.not_ready)

    gaps = _Gaps(stage, survivor)
    gaps.follow(INTERVAL_SECONDS + 2 * POLL_SECONDS)
    with Window(stage, survivor) as window:
        victim.process.kill()
        longest = gaps.follow(FAILOVER_SECONDS)
    yield replace(window.row("failover", not_ready_objects=stage.not_ready), longest_gap_seconds=round(longest))


class _Gaps:
    """Polls the decisions of the last object of each namespace. The objects of a namespace are due together."""

    def __init__(self, stage: MeasuredComponents, operator: Operator) -> None:
        self._stage, self._operator = stage, operator
        self._names = {agent.namespace: agent.name for agent in stage.agents}
        self._decided_at: dict[str, float] = {}
        self._seen_at = dict.fromkeys(self._names, time.monotonic())

    def follow(self, seconds: float) -> float:
        """Poll for this long, and return the longest time without a new decision, even if that has not ended."""
        longest, end = 0.0, time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(POLL_SECONDS)
            for namespace, name in self._names.items():
                response = self._stage.get(self._operator, f"/records?namespace={namespace}&name={name}")
                records, now = response.json().get("records"), time.monotonic()
                longest = max(longest, now - self._seen_at[namespace])
                decided_at = records[-1].get("repeated_at", records[-1]["now"]) if records else None
                if decided_at is not None and decided_at != self._decided_at.get(namespace):
                    self._decided_at[namespace] = decided_at
                    self._seen_at[namespace] = now
        return longest
