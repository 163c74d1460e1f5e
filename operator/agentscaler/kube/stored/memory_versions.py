"""Older forms of the core's memory, and the way from each to the next. Objects and records hold it for years.

**A change of `core.memory` that older data has to follow belongs here**: a field that is renamed, dropped or split, or
that changes its type, unit or meaning. Append one step to `STEPS`; a new field with a default needs none. A name that
was given up is never used again for something else: after a roll-back an older operator reads by the names that it
knows, and the first one forgets everything where a single value is of another type.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from typing import Any, Final

Plain = dict[str, Any]
Step = Callable[[Plain], None]
"""Changes the memory in place. Any field may be missing: status leaves out what has its default."""


def _migrate_manual_replicas(plain: Plain) -> None:
    """`manual_heeded` held in mode Auto, too. Where `spec.replicas` was in force as law, the size was that number."""
    heeded = plain.pop("manual_heeded", False)
    if heeded and plain["settings"]["replicas"] == plain["manual_replicas"]:
        plain["manual_is_law"] = True


_REMOVED: Final = (
    "base_workers rates_since undelivered_since worker_cap relieved_at relieved_bytes kill_cap throttle_cap "
    "throttled_since throttled_at throttle_cut throttle_futile throttle_rate failure_rate failed_afresh_at "
    "breakers_closed successes_at_close trial rests"
)
_REMOVED_FROM_LEARNED: Final = (
    "service_seconds busy_integral completions service_seen hold_seconds busy_level busy_level_at present_run_bytes"
)


def _merge_worker_caps(plain: Plain) -> None:
    """What pods can bear stood in two caps."""
    learned = plain.get("learned") or {}
    caps = [plain.get("worker_cap"), (plain.get("kill_cap") or {}).get("workers")]
    if found := [float(cap) for cap in caps if cap is not None]:
        plain["pod_limit"] = {"most_workers": min(found), "cut_at": plain.get("decided_at", 0.0)}
    for holder, names in ((plain, _REMOVED), (learned, _REMOVED_FROM_LEARNED)):
        for name in names.split():
            holder.pop(name, None)


def _flatten_last_minutes(plain: Plain) -> None:
    """They were a value of their own, which records hold; workers and cache had a time each."""
    last = plain.pop("last_minutes", {})
    plain.pop("breaker_tripped", None)  # the signals tell it
    if tuned_at := max(plain.pop("cache_changed_at", 0.0), last.get("opened_at", 0.0)):
        plain["tuned_at"] = tuned_at
    plain.update({name: last[name] for name in ("peaks", "called_at") if name in last})
    if last.get("grown_since"):
        plain["grown"] = {"at": last["grown_since"], "value": last["grown_run_bytes"]}
    surged = [each for each in last.get("work", ()) if each["at"] <= last["surged_at"]][-1:]
    for each in last.get("work", ()):
        runs = dict.fromkeys(("running", "lasting", "ahead"), each["value"])
        work = {**runs, "queued": 0.0, "surge": each in surged, "certain": True, "at": each["at"]}
        plain.setdefault("work", []).append(work)


STEPS: Final[tuple[Step, ...]] = (_migrate_manual_replicas, _merge_worker_caps, _flatten_last_minutes)
"""The first one leads from what was written before there were versions to version 2."""
VERSION: Final = len(STEPS) + 1


def current(plain: Mapping[str, Any], version: object, steps: Sequence[Step] = STEPS) -> Plain:
    """A copy of the memory in the form of now. What a newer operator wrote stays as it is.

    Args:
        plain: As it was written.
        version: Under which; anything but a number: before there were versions.
        steps: From each version to the next.
    """
    migrated = deepcopy(dict(plain))
    first = version if type(version) is int and version > 0 else 1
    for step in steps[first - 1 :]:
        with suppress(LookupError, TypeError, ValueError, AttributeError):  # somebody's edit costs this step alone
            step(migrated)
    return migrated
