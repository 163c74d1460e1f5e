"""The checks of a demo run. One that misses its target fails the demo.

A timing has no target, because it depends on the machine.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from demo.judge import Span, Verdict
from demo.observed import Json, Observations, SettingsWrite
from demo.plan import CEILING_RANGE, POOL_SIZE, RUN_SECONDS, Event, Goal

VISIBLE_FAILED_CALLS = 10
"""The failed calls from which the metrics show the outage. Four waiting runs make that many within three seconds."""


@dataclass(frozen=True)
class Check:
    """One check. `bar` is its target. Without a target, `good` is None."""

    what: str
    value: str
    bar: str = ""
    good: bool | None = None


def numbers(
    observed: Observations,
    spans: Sequence[Span],
    verdicts: Sequence[Verdict],
    wasted_off_per_minute: float | None,
) -> list[Check]:
    """Return the checks of a run with the operator. Omit those of phases that did not run, as in a trace replay."""
    by_goal = {span.phase.goal: span for span in spans}
    busy, spike, outage = by_goal.get(Goal.WORKERS_CAPPED), by_goal.get(Goal.SCALED_OUT), outage_of(spans)
    return [
        *((_ceiling(observed, spans[0].began, busy),) if busy else ()),
        *((_reaction(observed, spike),) if spike else ()),
        _delivery(observed),
        *(_outage(observed, outage, wasted_off_per_minute) if outage else ()),
        _count("requests lost", sum(verdict.lost for verdict in verdicts)),
        _count("pods OOMKilled", sum(verdict.oom_kills for verdict in verdicts)),
    ]


def wasted_per_minute(observed: Observations, began: float, ended: float) -> float | None:
    """Return the failed provider calls per minute."""
    inside = [sample for sample in observed.upstream if began <= sample.at <= ended]
    if len(inside) < 2:
        return None
    return 60.0 * (inside[-1].failed - inside[0].failed) / (inside[-1].at - inside[0].at)


def outage_of(spans: Sequence[Span]) -> Span | None:
    """Return the phase in which the provider fails, if there is one."""
    return next((span for span in spans if any(event is Event.PROVIDER_FAILS for _, event in span.phase.events)), None)


def _reaction(observed: Observations, spike: Span) -> Check:
    """Measure the time until enough capacity was requested. It is 0 if there was enough before the spike."""
    runs = spike.phase.runs_per_second(0.0) * RUN_SECONDS
    enough = (size.at for size in observed.sizes if size.replicas * POOL_SIZE > runs and size.at < spike.ended)
    before = observed.replicas_at(spike.began)
    if before and before.replicas * POOL_SIZE > runs:
        delay: float | None = 0.0
    else:
        delay = next((at - spike.began for at in enough if at >= spike.began), None)
    return Check("spike: time until enough capacity was requested", "never" if delay is None else f"{delay:.1f} s")


def _delivery(observed: Observations) -> Check:
    what = "time until all agents applied a new worker limit (max; median)"
    if not _worker_writes(observed):
        return Check(what, "the limit did not change")
    delays = [
        seconds
        for write in _worker_writes(observed)
        if (seconds := _seconds_until_applied(observed, write)) is not None
    ]
    if not delays:
        return Check(what, "never observed")
    return Check(what, f"{max(delays):.1f} s; {median(delays):.1f} s of {len(delays)} writes")


def _worker_writes(observed: Observations) -> list[SettingsWrite]:
    changes = pairwise(observed.settings_writes)
    return [after for before, after in changes if before.settings.get("workers") != after.settings.get("workers")]


def _seconds_until_applied(observed: Observations, write: SettingsWrite) -> float | None:
    """Return the seconds until all agents that were serving applied a write, or were last seen without it."""
    serving = {sample.pod for sample in observed.agents if write.at - 1.5 <= sample.at <= write.at}
    delays = []
    for pod in serving:
        after = [sample for sample in observed.agents if sample.pod == pod and sample.at > write.at]
        first = next((sample.at for sample in after if sample.generation >= write.generation), None)
        if first is not None:
            delays.append(first - write.at)
        elif after:
            delays.append(after[-1].at - write.at)
    return max(delays) if delays else None


def _outage(observed: Observations, outage: Span, wasted_off_per_minute: float | None) -> list[Check]:
    wasted = wasted_per_minute(observed, outage.began, outage.ended)
    # Shown without a target, because it comes from another demo run with a different number of requests.
    without = "" if wasted_off_per_minute is None else f"; without the operator {wasted_off_per_minute:.0f}"
    return [
        _scale_outs(observed, outage),
        Check("outage: failed provider calls per minute", f"{wasted or 0:.0f}{without}"),
    ]


def _scale_outs(observed: Observations, outage: Span) -> Check:
    """Count the scale-outs of the decisions whose metrics showed the outage.

    The first decisions of the phase still read scrapes from before the outage, and can add a pod for a random rise of
    the load. How many such decisions there are depends on the machine. Their scale-outs are shown, but not judged.
    """
    records = observed.records.copy()  # another thread adds records
    during = [record for at, record in records.items() if outage.began <= at < outage.ended]
    informed = [record for record in during if _failed_calls(record) >= VISIBLE_FAILED_CALLS]
    what = "outage: scale-outs"
    if not informed:
        return Check(what, "the operator never saw the outage", "0", good=False)
    added = sum(map(_adds_pods, informed))
    earlier = sum(map(_adds_pods, during)) - added
    value = f"{added}; {earlier} before the metrics showed it" if earlier else str(added)
    return Check(what, value, "0", added == 0)


def _failed_calls(record: Json) -> float:
    """Return the provider calls of the last minute that had failed, according to the metrics of a decision."""
    rate: float | None = record["observation"]["signals"].get(SignalName.UPSTREAM_5XX_RATE, {}).get("value")
    return (rate or 0.0) * RATE_SECONDS


def _adds_pods(record: Json) -> bool:
    decision = record["decision"]
    return bool(decision["settings"]["replicas"] > decision["current"]["replicas"])


def _ceiling(observed: Observations, began: float, busy: Span) -> Check:
    first = next((each.at - began for each in observed.ceilings if each.runs is not None), None)
    ceiling = observed.ceiling_at(busy.ended)
    return Check(
        f"concurrency ceiling for a pool of {POOL_SIZE}",
        "none detected" if ceiling is None or first is None else f"{ceiling}, first detected after {first:.0f} s",
        f"{CEILING_RANGE[0]} to {CEILING_RANGE[-1]}",
        ceiling in CEILING_RANGE,
    )


def _count(what: str, value: int) -> Check:
    return Check(what, str(value), "0", value == 0)
