"""Migrations of the controller state from each stored format to the next. Objects and records keep it for years.

Append a step to `STEPS` when a field in `core.model.state` is dropped or split, or changes its type, unit or meaning.
A new field with a default needs no step. Neither does a renamed one, which keeps its key through
`state_layout.RELEASED_KEYS`. Steps use the stored keys. Never reuse a retired key, because old objects and records
still have it. After a rollback, the previous release reads the keys that it knows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from typing import Any, Final

Plain = dict[str, Any]
Step = Callable[[Plain], None]
"""A migration, which changes the state in place. Any field may be missing, because status omits defaults."""


def _migrate_manual_replicas(plain: Plain) -> None:
    """Replace `manual_heeded`, which was also true in Auto mode.

    `spec.replicas` took precedence only if the replica count was equal to it.
    """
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
    """Merge the two worker caps into `pod_limit`, and drop the fields that are no longer used."""
    learned = plain.get("learned") or {}
    caps = [plain.get("worker_cap"), (plain.get("kill_cap") or {}).get("workers")]
    if found := [float(cap) for cap in caps if cap is not None]:
        plain["pod_limit"] = {"most_workers": min(found), "cut_at": plain.get("decided_at", 0.0)}
    for parent, names in ((plain, _REMOVED), (learned, _REMOVED_FROM_LEARNED)):
        for name in names.split():
            parent.pop(name, None)


def _flatten_last_minutes(plain: Plain) -> None:
    """Move the fields of `last_minutes` in records to the top level, and merge the worker and cache change times."""
    last = plain.pop("last_minutes", {})
    plain.pop("breaker_tripped", None)  # now read from the signals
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


def _drop_trials(plain: Plain) -> None:
    """Keep the results of capacity trials, and drop their bookkeeping. The curve starts from those results."""
    plain.pop("measurement", None)
    if old := plain.get("capacity"):
        plain["capacity"] = {name: old[name] for name in ("image", "proven_concurrency", "ceiling") if name in old}
        if old.get("latency_concurrency") is not None:
            plain["latency_limit"] = {"concurrency": old["latency_concurrency"]}


def _merge_searches(plain: Plain) -> None:
    """Merge the experiment with more pods and the served rate into `search`, so that their pods stay.

    A test in progress is dropped. Its pods stay for an hour, as those of a finished test do.
    """
    experiment = plain.pop("experiment", None) or {}
    served = plain.pop("served", None) or {}
    version, *targets = experiment.get("subject", "").rsplit(" ", 2)
    search: Plain = {"version": served.get("version") or version, "targets": " ".join(targets)}
    if pods_per_rate := experiment.get("pods_per_rate"):
        search["limit"] = 1 / pods_per_rate
        search["sign"] = "errors" if experiment.get("objective") == "errorRate" else "latency"
        search["pause"] = {"at": plain.get("decided_at", 0.0), "seconds": 3600.0}
    if run_seconds := served.get("run_seconds"):
        search["good"] = served.get("runs_per_pod", 0.0) / run_seconds
        search["usual"] = {"load": search["good"], "run_seconds": run_seconds}
    if "pause" in served and "limit" not in search and search.get("good"):  # A step beyond that rate has done harm.
        search |= {"limit": search["good"], "sign": "waits", "pause": served["pause"]}
    if experiment or served:
        plain["search"] = search


STEPS: Final[tuple[Step, ...]] = (
    _migrate_manual_replicas,
    _merge_worker_caps,
    _flatten_last_minutes,
    _drop_trials,
    _merge_searches,
)
"""The first step migrates the unversioned format to version 2."""
VERSION: Final = len(STEPS) + 1


def current(plain: Mapping[str, Any], version: object, steps: Sequence[Step] = STEPS) -> Plain:
    """Return a copy of the state in the current format. State that a newer operator wrote is unchanged.

    Args:
        plain: The state as it was stored.
        version: Its format version. Anything but a positive integer means the unversioned format.
        steps: The migrations from each version to the next.
    """
    migrated = deepcopy(dict(plain))
    first = version if type(version) is int and version > 0 else 1
    for step in steps[first - 1 :]:
        with suppress(LookupError, TypeError, ValueError, AttributeError):  # hand-edited state fails only this step
            step(migrated)
    return migrated
