"""What is missing before the operator can take over the replica count, and the remedy for each.

The status shows the present, and the record shows the period. Both must be good. An agent that answers 202 by day looks
healthy at night, and a service that has just lost its metrics has a good record.

Invariant: a service is ready only if both counts were known, and its work was visible, for most of its pod-hours. An
hour at the peak therefore counts more than one at night.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import ceil
from typing import Any, Final, NamedTuple

from agentscaler.api.conditions import WARNING_STATUS, Condition, ConditionType, Reason, find_condition
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.wording import duration
from agentscaler_cli.compare.record import Record, Stretch
from agentscaler_cli.compare.usage import DAY_SECONDS, HOUR_SECONDS

REQUIRED_PERCENT: Final = 80
"""The part of the pod-hours that must be usable. The rest allows for outages, and for the start of each release."""
MAX_MISSED_PERCENT: Final = 1
"""The part of the pod-hours in which a saving may coincide with a missed objective. It allows for a short incident."""
MAX_SILENCE_SECONDS: Final = 300.0
"""If the record ends earlier than this, the operator may be down, and its status may be old."""
_SCRAPE_THE_OPERATOR: Final = (
    "Check that the operator runs, and that this Prometheus server scrapes it. The operator's Helm chart has the "
    "values podMonitor.enabled and podMonitor.labels for that."
)
_SEVERAL_CLUSTERS: Final = (
    "The record of release 0.8.0 is left out, because several operators have written it at the same time, as in a "
    "server for several clusters. To select this cluster, pass a settings file with its matchers in --config."
)
_HAVE_OWN_NEED: Final = frozenset({ConditionType.STALLED, ConditionType.METRICS_AVAILABLE})
_MAY_EXPLAIN_UNSEEN_WORK: Final = frozenset({Reason.WORK_NOT_VISIBLE, Reason.NO_RUNS_YET, Reason.OBJECTIVE_MISSED})
"""The reasons of ObjectivesMet whose message names the cause of unseen work, if there is any."""


class Need(StrEnum):
    """What a switch needs."""

    DRY_RUN = "dry run"
    OPERATOR = "working operator"
    METRICS = "metrics"
    VISIBLE_WORK = "visible work"
    TIME = "enough time"
    HEALTH = "healthy service"
    SAFE_SAVING = "safe saving"
    HANDOVER = "handover"


class Missing(NamedTuple):
    """A need that is not met."""

    need: Need
    message: str
    """What is wrong, and the remedy."""


@dataclass(frozen=True, slots=True)
class Present:
    """The state of the service in the cluster."""

    mode: Mode
    """The mode of the replicas."""
    status: Mapping[str, Any]
    """The status of the AgentDeployment."""

    def condition(self, kind: ConditionType) -> Condition | None:
        """Return a condition of the status."""
        return find_condition(self.status.get("conditions") or (), kind, Reason.INTERNAL_ERROR)

    @property
    def unfinished_switch(self) -> str | None:
        """The message of a conflict that keeps the operator from setting the count in mode Auto, or None."""
        conflict = self.condition(ConditionType.CONFLICT)
        return conflict.message if self.mode is Mode.AUTO and conflict is not None and conflict.status else None

    @property
    def missed_objective(self) -> str | None:
        """The message of an objective that the service is missing now, or None."""
        objectives = self.condition(ConditionType.OBJECTIVES_MET)
        return objectives.message if objectives is not None and objectives.status is False else None


@dataclass(frozen=True, slots=True)
class Omissions:
    """Why a record may be shorter than its dry run."""

    spans_clusters: bool = False
    has_other_bounds: bool = False
    retained_seconds: Callable[[], float | None] = lambda: None
    """Measures for how long the server has any data. The result is None if that is the whole period, or unknown."""


class _Part(NamedTuple):
    """A part of the period."""

    start: float
    end: float
    pods: float
    lacks: Need | None
    """Why it is no evidence; None if it is."""

    @property
    def weight(self) -> float:
        """The pod-seconds. A time without pods counts too, because the operator must notice when it ends."""
        return max(self.pods, 1) * (self.end - self.start)


def missing(
    present: Present, record: Record, omissions: Omissions, also_missed: Sequence[Stretch] = ()
) -> list[Missing]:
    """Return what is missing, each need at most once. The list is empty if the service is ready to switch.

    Args:
        present: The state of the service.
        record: The record of its dry run.
        omissions: Why that record may be short.
        also_missed: Stretches with a missed objective that the record itself does not show.
    """
    if conflict := present.unfinished_switch:
        return [Missing(Need.HANDOVER, conflict)]
    if present.mode is not Mode.RECOMMEND:
        message = (
            f"spec.tuning.replicas.mode is {present.mode}, so the operator records no recommendation. "
            "To start a dry run, set it to Recommend."
        )
        if present.mode is Mode.AUTO:
            message += " To show a saving, the operator must be scraped, and must set the count without a conflict."
        return [Missing(Need.DRY_RUN, message)]
    found = (
        *_in_status(present, record.newest),
        *_harm(present),
        *_in_record(record, omissions),
        *_unsafe_saving(present, record, also_missed),
    )
    first_of_need: dict[Need, Missing] = {}
    for each in found:
        first_of_need.setdefault(each.need, each)
    return list(first_of_need.values())


def _in_status(present: Present, newest: Stretch | None) -> Iterator[Missing]:
    metrics = present.condition(ConditionType.METRICS_AVAILABLE)
    stalled = present.condition(ConditionType.STALLED)
    has_metrics = metrics is not None and metrics.status is True
    is_stalled_by_metrics = stalled is not None and metrics is not None and stalled.reason is metrics.reason
    if stalled is not None and stalled.status and (has_metrics or not is_stalled_by_metrics):
        yield Missing(Need.OPERATOR, stalled.message)
    elif metrics is None:
        yield Missing(Need.OPERATOR, "The object has no status yet. Check that the operator watches its namespace.")
    if metrics is not None and not has_metrics:
        yield Missing(Need.METRICS, f"The load is unknown, so nothing would scale the service. {metrics.message}")
    objectives = present.condition(ConditionType.OBJECTIVES_MET)
    # The condition alone does not tell. If a gauge counts runs that hang, they are visible, but cannot be judged.
    is_unseen = has_metrics and newest is not None and not newest.is_work_visible
    if is_unseen and objectives is not None and objectives.reason in _MAY_EXPLAIN_UNSEEN_WORK:
        message = f"The operator cannot scale for work that it does not see. {objectives.message}"
        yield Missing(Need.VISIBLE_WORK, message)


def _harm(present: Present) -> Iterator[Missing]:
    messages = [
        f"The condition {kind} is {abnormal}. {found.message}"
        for kind, abnormal in WARNING_STATUS.items()
        if kind not in _HAVE_OWN_NEED and (found := present.condition(kind)) and str(found.status) == abnormal
    ]
    if messages:
        yield Missing(Need.HEALTH, " ".join(messages))


def _unsafe_saving(present: Present, record: Record, also_missed: Sequence[Stretch]) -> Iterator[Missing]:
    remedy = "Fewer pods could make that worse. Fix the cause, or relax spec.objectives."
    recorded = [each for each in record.stretches if each.is_objective_missed]
    # The other stretches are parts of the recorded ones, so the two lists cannot be added up.
    savings = ([each for each in stretches if each.recommended < each.actual] for stretches in (recorded, also_missed))
    unsafe = max(savings, key=_pod_hours)
    if 100 * _pod_hours(unsafe) > MAX_MISSED_PERCENT * record.actual_pod_hours:
        length = _rounded_up(sum(each.seconds for each in unsafe))
        message = f"For about {length}, the operator recommended fewer pods while an objective was missed. {remedy}"
        yield Missing(Need.SAFE_SAVING, message)
    newest = record.newest
    if present.missed_objective and newest is not None and newest.recommended < newest.actual:
        message = f"The operator recommends fewer pods while an objective is missed. {present.missed_objective}"
        yield Missing(Need.SAFE_SAVING, f"{message} {remedy}")


def _pod_hours(stretches: Sequence[Stretch]) -> float:
    return sum(each.actual * each.seconds for each in stretches) / HOUR_SECONDS


def _in_record(record: Record, omissions: Omissions) -> Iterator[Missing]:
    if record.recorded_until is None:
        causes = " ".join(_causes_of_omissions(omissions)) or _SCRAPE_THE_OPERATOR
        yield Missing(Need.TIME, f"Prometheus has no record of this dry run. {causes}")
        return
    if (silent_seconds := record.end - record.recorded_until) > MAX_SILENCE_SECONDS:
        yield Missing(Need.OPERATOR, f"The record ended {duration(silent_seconds)} ago. {_SCRAPE_THE_OPERATOR}")
    parts = _parts(record)
    weights = Counter[Need | None]()
    for part in parts:
        weights[part.lacks] += round(part.weight)
    lacking_weight = weights.total() * REQUIRED_PERCENT / 100 - weights[None]
    if lacking_weight > 0:
        yield _main_loss(weights, _seconds_to_outlive(parts, lacking_weight), omissions)


def _parts(record: Record) -> list[_Part]:
    """Divide the whole period, oldest first. An unrecorded time is assumed to have had the mean count."""
    compared = (
        _Part(each.start, each.end, each.actual, None if each.is_work_visible else Need.VISIBLE_WORK)
        for each in record.stretches
    )
    recorded = sorted([*compared, *(_Part(*each, Need.METRICS) for each in record.blind)])
    mean_pods = sum(each.weight for each in recorded) / (record.seconds - record.unrecorded_seconds)
    ends = [record.start, *(each.end for each in recorded)]
    starts = [*(each.start for each in recorded), record.end]
    gaps = (_Part(end, start, mean_pods, Need.TIME) for end, start in zip(ends, starts, strict=True) if start > end)
    return sorted([*recorded, *gaps])


def _seconds_to_outlive(parts: Sequence[_Part], lacking_weight: float) -> float:
    """Return the time until enough unusable parts have left the period, if no new ones enter it."""
    for part in parts:
        if part.lacks is None:
            continue
        if part.weight >= lacking_weight:
            return part.start - parts[0].start + (part.end - part.start) * lacking_weight / part.weight
        lacking_weight -= part.weight
    return parts[-1].end - parts[0].start


def _main_loss(weights: Counter[Need | None], wait_seconds: float, omissions: Omissions) -> Missing:
    """Name the cause that has made the most pod-hours unusable."""

    def share(lacks: Need | None) -> str:
        return f"{100 * weights[lacks] // weights.total()} %"

    required = f"A switch needs evidence for {REQUIRED_PERCENT} % of the pod-hours, and there is {share(None)}."
    wait = f"the dry run continue for at least {_rounded_up(wait_seconds)}"
    need = max((Need.TIME, Need.METRICS, Need.VISIBLE_WORK), key=lambda each: weights[each])
    if need is Need.TIME:
        sentences = [f"{share(need)} of the period is not recorded.", required, *_causes_of_omissions(omissions)]
        return Missing(need, " ".join([*sentences, _remedy_for_time(wait, omissions.retained_seconds())]))
    if need is Need.METRICS:
        return Missing(
            need,
            f"The load was unknown in {share(need)} of the pod-hours. {required} Check that Prometheus scrapes the "
            f"service's pods without gaps, and let {wait}.",
        )
    return Missing(
        need,
        f"The work was not visible in {share(need)} of the pod-hours. {required} If the service had no runs then, let "
        f"{wait}. Otherwise run this command again while the service is busy, to see the cause and its remedy.",
    )


def _causes_of_omissions(omissions: Omissions) -> Iterator[str]:
    if omissions.spans_clusters:
        yield _SEVERAL_CLUSTERS
    if omissions.has_other_bounds:
        yield "The earlier record is left out, because the present bounds of the replicas would have changed it."


def _remedy_for_time(wait: str, retained_seconds: float | None) -> str:
    if retained_seconds is None:
        return f"Let {wait}."
    hours, minutes = divmod(int(retained_seconds // 60), 60)
    since = f"{hours}h" if hours else f"{minutes or 1}m"
    return (
        f"Prometheus has no data older than about {since}. If that is its retention, pass --since {since}, or raise "
        f"it. With a sufficient retention, let {wait}."
    )


def _rounded_up(seconds: float) -> str:
    unit_seconds = next((each for each in (DAY_SECONDS, HOUR_SECONDS) if seconds >= each), 60)
    return duration(unit_seconds * ceil(round(seconds) / unit_seconds))
