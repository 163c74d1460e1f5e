"""The rows that measure the scrapes themselves. On the agent's port, a scrape waits in the same queue as a run."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from agentscaler.catalog.metrics import gauge
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.item import Item, window_row
from agentscaler.signals.query.promql import Dialect

UP: Final = gauge("up")
"""1 if a target's latest scrape succeeded, and 0 otherwise."""
SCRAPE_DURATION: Final = gauge("scrape_duration_seconds")
"""The duration of a target's latest scrape, in seconds. Some servers do not record it."""
TIMED_OUT_SECONDS: Final = 0.9
"""A failed scrape that took this many seconds has timed out. A refusal takes milliseconds, a timeout 1 s or more."""
BASELINE_SECONDS: Final = 600
"""The seconds of a target's past with which its scrapes are compared. It is the longest metrics window."""


def answering(d: Dialect) -> str:
    """Return 1 for each pod whose scrapes succeed, so that a series which it lacks does not exist, and otherwise 0.

    A sidecar's target says nothing about the agent's, so no target that has worked may be failing.
    """
    up = d.fresh(UP, d.server.stale_after_seconds)
    broken = f"((1 - {up}) * {d.over('max_over_time', UP, BASELINE_SECONDS)})"
    return f"({d.per_pod(up, within='max')} * (1 - {d.per_pod(broken, within='max')}))"


def timed_out(d: Dialect) -> Item:
    """Build the row for the number of pods whose latest scrape has timed out.

    If another job still scrapes a pod, the target must have worked before. A blocked port of a sidecar does not count.
    """
    up = d.fresh(UP, d.server.stale_after_seconds)
    target_timed_out = f"(({d.value(SCRAPE_DURATION)} >= bool {TIMED_OUT_SECONDS}) * (1 - {up}))"
    target_worked = d.over("max_over_time", UP, BASELINE_SECONDS)
    after_working = d.per_pod(f"({target_timed_out} * {target_worked})", within="max")
    without_any_scrape = f"({d.per_pod(target_timed_out, within='max')} * (1 - {d.per_pod(up, within='max')}))"
    pods = f"(({after_working} > 0) or {without_any_scrape})"
    return Item(S.TARGETS_TIMED_OUT, frozenset(), d.per_object("sum", pods))


def waits(d: Dialect, windows: Iterable[int]) -> list[Item]:
    """Build the rows for the mean wait of a scrape.

    Each target is compared with its own quickest scrape, because a large page or a slow server lengthens all scrapes.
    Of a pod's targets, the one that waits longest counts, because the others may have a port of their own.
    """
    quickest = d.over("min_over_time", SCRAPE_DURATION, BASELINE_SECONDS)
    is_target = d.fresh(UP, d.server.stale_after_seconds)
    items: list[Item] = []
    for window in windows:
        mean = d.over("avg_over_time", SCRAPE_DURATION, window)
        pods = d.per_pod(f"(({mean} - {quickest}) and {is_target})", within="max")
        items.append(Item(window_row(S.SCRAPE_WAIT, window), frozenset(), d.per_object("avg", pods)))
    return items
