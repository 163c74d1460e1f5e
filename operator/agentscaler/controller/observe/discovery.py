"""Finds the metrics of objects that name none, and checks the overrides of those that do.

The operator looks at the series of an object's current pods until their runs have confirmed the result. It looks again
only after a release, after a change of the spec, or when the chosen series have ended. So it sends no query at rest.
The exception is a provisional result, such as a mesh sidecar, which it checks every `QUIET_PAUSE_SECONDS`.
"""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.api.signals import Override
from agentscaler.catalog.inventory import Inventory, Selection
from agentscaler.controller.observe.batch import Reading
from agentscaler.controller.observe.pod_names import PodNames
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.recognition import CONTRACT_COUNTER, Known, Recognition, has_contract, recognize
from agentscaler.frameworks.unmatched import OVERRIDES_PATH, unmatched
from agentscaler.policy.mapping import FoundMetrics, MetricCheck
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import metric_of
from agentscaler.tasks.background import BackgroundReads

FIRST_PAUSE_SECONDS: Final = 15.0
"""The seconds between the first two looks at a release. Each further pause is twice as long."""
MAX_PAUSE_SECONDS: Final = 60.0
"""The longest pause in seconds, and so the longest delay after a service's first request."""
QUIET_PAUSE_SECONDS: Final = 600.0
"""The seconds between two looks while the result is provisional, or an override matches nothing."""
LATE_SERIES_SECONDS: Final = 60.0
"""The seconds by which the series of a service's own exporter can follow those of a fallback or an override."""
MAX_LOOKS_PER_PASS: Final = 10
"""Limit on the objects that are looked at together. After an upgrade of the operator, all may be due."""
PATIENCE_SECONDS: Final = 0.5
"""How long a pass waits for these queries. A later result appears in the object's next pass."""
RULES_VERSION: Final = 4
"""Raise it if the mappings that an earlier version of the operator has confirmed must be checked again."""
MAX_WARNING_LENGTH: Final = 1024
"""The characters of a warning that the status schema accepts."""
_OF_MISSING_SERIES: Final = {str(Reason.WRONG_FRAMEWORK), str(Reason.NO_RUNS_YET), str(Reason.SIGNALS_EMPTY)}
"""The reasons for which an override that matches nothing is the likely cause."""
_OF_OTHER_WORK: Final = {str(Reason.WRONG_FRAMEWORK), str(Reason.UNCOUNTED_REQUESTS)}
"""The reasons that show work outside the mapped series."""

Names = frozenset[str] | None


@dataclass(slots=True)
class _Search:
    """The looks at one release of an object, with one spec. Times are Unix seconds."""

    subject: tuple[str, int]
    """The version of the pod template, and the generation of the spec."""
    fingerprint: str
    """The same for the status, without the parts of the spec that do not affect the result."""
    is_over: bool
    is_due: bool
    """Whether something has happened that needs a look, even if the service is quiet."""
    have_overrides_matched: bool
    """Whether every override has selected series. New pods lack those until their first run, which is no mistake."""
    trusted_gauge: str = ""
    """The gauge that an earlier look has accepted. Under load, it may not be 0 again for a long time."""
    is_provisional: bool = False
    """Whether the pods have runs, but may later show a better mapping."""
    needs_pods: bool = False
    names: Names = None
    """The metric names that the pods had when the mapped series were last missing."""
    looked_at: float = -inf
    pause_seconds: float = 0.0
    has_runs_since: float = inf

    def has_waited(self, now: float) -> bool:
        """Record that a look has found runs, and return whether a better exporter would have shown them by now."""
        self.has_runs_since = min(self.has_runs_since, now)
        return now - self.has_runs_since >= LATE_SERIES_SECONDS


class Discovery:
    """Keeps `TrackedObject.found_metrics` up to date.

    Args:
        collector: Queries the servers.
        names_of: Returns the metric names of an object's pods while its mapped series are missing, given its UID.
    """

    def __init__(self, collector: Collector, names_of: Callable[[str], Names]) -> None:
        self._collector = collector
        self._names_of = names_of
        self._searches: dict[str, _Search] = {}
        self._queries: BackgroundReads[str] = BackgroundReads()

    async def review(
        self, items: Sequence[WorkItem], readings: Mapping[str, Reading], now: float
    ) -> dict[str, Reading]:
        """Look at the objects that are due, and return the readings that are still valid.

        An object whose inputs have just changed loses its reading. It stays due, and the next pass reads the new ones.
        """
        checked = [item.tracked for item in items if item.uid in readings and _is_checked(item.tracked)]
        due = [each for each in checked if self._is_due(each, readings[each.record.uid], now)]
        due.sort(key=lambda each: self._searches[each.record.uid].looked_at)
        looks = {
            each.record.uid: partial(self._look, each, readings[each.record.uid], now)
            for each in due[:MAX_LOOKS_PER_PASS]
        }
        await self._queries.run(looks, time.monotonic() + PATIENCE_SECONDS)
        valid = dict(readings)
        for tracked in checked:
            uid = tracked.record.uid
            if _has_new_inputs(tracked):
                del valid[uid]
            elif miss := _first_miss(tracked.found_metrics):
                valid[uid] = _with_cause(valid[uid], miss)
        return valid

    def needs_pods(self, uid: str) -> bool:
        """Return whether the next pass must list an object's pods."""
        return uid in self._searches and self._searches[uid].needs_pods

    def forget(self, uid: str) -> None:
        """Remove a deleted object."""
        self._searches.pop(uid, None)

    def close(self) -> None:
        """Abandon the queries in progress."""
        self._queries.close()

    def _is_due(self, tracked: TrackedObject, reading: Reading, now: float) -> bool:
        live = reading.live
        seen = reading.observation
        # During a rollout, the old pods and the new ones may have different exporters.
        if live.workload is None or live.workload.rolling_out:
            return False
        scraped = seen.signal(SignalName.TARGETS_UP)
        if scraped.health is Health.ERROR or not (scraped.value or live.ready_replicas):
            return False
        if tracked.found_metrics is None and _shows_contract(tracked, seen):
            self.forget(tracked.record.uid)
            return False
        search = self._search(tracked, live.workload.template.version)
        names = self._names_of(tracked.record.uid)
        search.is_due |= names is not None and names != search.names
        search.names = names
        has_other_work = any(reason in _OF_OTHER_WORK for reason, _ in seen.problems)
        is_doubtful = search.is_provisional or has_other_work or bool(_first_miss(tracked.found_metrics))
        search.is_due |= is_doubtful and now - search.looked_at >= QUIET_PAUSE_SECONDS
        search.is_due |= has_other_work and (search.is_provisional or not search.is_over)
        search.is_due |= _may_miss_by_other_requests(tracked, seen)
        is_wanted = search.is_due or (not search.is_over and _may_learn_more(tracked, reading))
        search.needs_pods = is_wanted
        return is_wanted and live.pods_known and now - search.looked_at >= search.pause_seconds

    def _search(self, tracked: TrackedObject, version: str) -> _Search:
        """Return the search for an object's current release and spec. The status shows whether it is already over."""
        record = tracked.record
        found = tracked.found_metrics
        search = self._searches.get(record.uid)
        if search is None or search.subject != (version, record.generation):
            fingerprint = _fingerprint(tracked, version)
            is_over = found is not None and found.confirmed_for == fingerprint
            subject = (version, record.generation)
            search = _Search(subject, fingerprint, is_over=is_over, is_due=not is_over, have_overrides_matched=is_over)
            search.trusted_gauge = _gauge_of(found.inputs) if found is not None and is_over else ""
            self._searches[record.uid] = search
        return search

    async def _look(self, tracked: TrackedObject, reading: Reading, now: float) -> None:
        uid = tracked.record.uid
        search = self._searches.get(uid)
        if search is None or tracked.request is None or not _is_checked(tracked):
            return
        check = _check(tracked)
        search.looked_at = now
        search.pause_seconds = min(max(2 * search.pause_seconds, FIRST_PAUSE_SECONDS), MAX_PAUSE_SECONDS)
        current_pods = PodNames().pattern((pod for pod in reading.live.pods if not pod.terminating), now)
        request = replace(tracked.request, pods=current_pods)
        inventory = await self._collector.inventory(request, now) if check.recognizes else Inventory()
        metrics = {name: metric_of(name, each) for name, each in check.overrides.items()}
        selections = await self._collector.selections(request, metrics, now) if metrics else {}
        if inventory is None or selections is None or self._searches.get(uid) is not search:
            return
        has_series = bool(inventory.series) or any(each.values is not None for each in selections.values())
        if not has_series and not reading.observation.value(SignalName.TARGETS_UP):
            return  # Nothing is known about pods that are not scraped yet.
        search.is_due = False
        before = tracked.found_metrics
        best = _best(inventory, tracked, search)
        if has_contract(inventory) or (best is None and CONTRACT_COUNTER in inventory.series):
            tracked.found_metrics = None
            search.is_over = has_contract(inventory)  # An exporter may create its series only with the first request.
            search.is_provisional = False
            return
        misses = () if search.have_overrides_matched else _misses(check, selections)
        search.have_overrides_matched = not misses
        if best is not None:
            is_certain = best.has_runs and (not best.is_provisional or search.has_waited(now))
            search.trusted_gauge = _gauge_of(best.inputs)
        else:
            shows_runs = bool(selections) and not misses and _has_runs(reading.observation)
            is_certain = shows_runs and (not check.recognizes or search.has_waited(now))
        search.is_over = is_certain and not misses
        search.is_provisional = best is not None and best.has_runs and best.is_provisional
        is_confirmed = search.is_over and not search.is_provisional
        found = _found(before, check, best, misses, is_certain=is_certain)
        tracked.found_metrics = found and replace(found, confirmed_for=search.fingerprint if is_confirmed else "")


def _may_miss_by_other_requests(tracked: TrackedObject, seen: Observation) -> bool:
    """Return whether the latency exceeds its target in a histogram without labels, which also has the idle streams.

    Those streams are recorded only when they end, which can be long after the runs have confirmed the mapping.
    """
    inputs = tracked.found_metrics.inputs if tracked.found_metrics is not None else {}
    is_unlabeled = {"latency", "duration"} <= inputs.keys() and inputs["latency"].metric != inputs["duration"].metric
    target_seconds = tracked.request.latency_target_seconds if tracked.request is not None else None
    return is_unlabeled and (seen.value(SignalName.LATENCY) or 0.0) > (target_seconds or inf)


def _best(inventory: Inventory, tracked: TrackedObject, search: _Search) -> Recognition | None:
    """Return the best exporter, unless it is only a guess and the user counts the runs in another metric."""
    assert tracked.request is not None
    own = _check(tracked).overrides
    run_method = tracked.found_metrics.run_method if tracked.found_metrics is not None else None
    known = Known(run_method, search.trusted_gauge, has_stated_runs=not own.keys().isdisjoint({"requests", "duration"}))
    best = recognize(inventory, tracked.request.latency_target_seconds, known)
    if best is None or not best.exporter.is_guess or "requests" not in own:
        return best
    return best if own["requests"].metric == best.inputs["requests"].metric else None


def _gauge_of(inputs: Mapping[str, Override]) -> str:
    return inputs["inFlight"].metric if "inFlight" in inputs else ""


def _misses(check: MetricCheck, selections: Mapping[str, Selection]) -> tuple[str, ...]:
    """Return the warnings about the overrides that match nothing."""
    messages = (unmatched(name, check.overrides[name], each) for name, each in selections.items())
    return tuple(message[:MAX_WARNING_LENGTH] for message in messages if message)


def _found(
    before: FoundMetrics | None,
    check: MetricCheck,
    best: Recognition | None,
    misses: tuple[str, ...],
    *,
    is_certain: bool,
) -> FoundMetrics | None:
    """Return the result of a look. New pods keep the exporter of their predecessors until they show a better answer."""
    has_own_exporter = best is not None and not best.is_fallback
    if before is not None and before.exporter and check.recognizes and not (has_own_exporter or is_certain):
        kept = tuple(each for each in before.warnings if not each.startswith(OVERRIDES_PATH))
        return replace(before, warnings=misses + kept)
    own = check.overrides
    if best is None:
        return FoundMetrics(warnings=misses) if own else None
    replaced = {name for name in own if name not in best.inputs or own[name].metric != best.inputs[name].metric}
    warnings = tuple(text for name, text in best.warnings if name not in replaced)
    return FoundMetrics(best.exporter.name, best.inputs, misses + warnings, run_method=best.run_method)


def _has_runs(seen: Observation) -> bool:
    return any(seen.signal(name).value for name in (SignalName.REQUEST_RATE_60, SignalName.IN_FLIGHT))


def _is_checked(tracked: TrackedObject) -> bool:
    return tracked.resolved is not None and tracked.resolved.metric_check is not None


def _check(tracked: TrackedObject) -> MetricCheck:
    assert tracked.resolved is not None
    assert tracked.resolved.metric_check is not None
    return tracked.resolved.metric_check


def _shows_contract(tracked: TrackedObject, seen: Observation) -> bool:
    """Return whether the signals alone show that the pods export the agent contract, so that no query is needed."""
    check = _check(tracked)
    if not check.recognizes:
        return False
    in_flight = seen.signal(SignalName.IN_FLIGHT)
    has_gauge = not check.overrides and in_flight.value is not None and not in_flight.derived
    return has_gauge or seen.signal(SignalName.APPLIED_GENERATION).value is not None


def _may_learn_more(tracked: TrackedObject, reading: Reading) -> bool:
    """Return whether another look can differ from the last. That of a quiet service cannot."""
    seen = reading.observation
    return (
        tracked.found_metrics is None
        or _has_runs(seen)
        # Without scrapes, as with pushed metrics, nothing else notices that the mapped series are missing.
        or (not seen.value(SignalName.TARGETS_UP) and seen.value(SignalName.REQUEST_RATE_60) is None)
        # The series of the old pods hide that the new ones have none.
        or any(pod.terminating for pod in reading.live.pods)
    )


def _has_new_inputs(tracked: TrackedObject) -> bool:
    """Return whether the signals of this pass were read from other metrics than those that have just been found."""
    found = tracked.found_metrics
    used = tracked.resolved.found_metrics if tracked.resolved is not None else None
    return found is not used and _check(tracked).recognizes and (found and found.inputs) != (used and used.inputs)


def _first_miss(found: FoundMetrics | None) -> str:
    """Return the warning about the first override that matches nothing, or ""."""
    warnings = found.warnings if found is not None else ()
    return next((each for each in warnings if each.startswith(OVERRIDES_PATH)), "")


def _with_cause(reading: Reading, miss: str) -> Reading:
    """Name the override that matches nothing in the message about missing series."""
    seen = reading.observation
    problems = tuple((reason, miss if reason in _OF_MISSING_SERIES else text) for reason, text in seen.problems)
    return replace(reading, observation=replace(seen, problems=problems))


def _fingerprint(tracked: TrackedObject, version: str) -> str:
    """Identify everything on which the result of a look depends, apart from the series."""
    check = _check(tracked)
    target_seconds = tracked.request.latency_target_seconds if tracked.request is not None else None
    overrides = {name: each.model_dump(mode="json") for name, each in check.overrides.items()}
    parts = [RULES_VERSION, version, check.recognizes, target_seconds, overrides]
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]
