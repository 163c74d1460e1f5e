"""The figures of a demo run, each with a measured value and a target. They do not affect the exit code."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from demo.judge import Span, Verdict
from demo.observed import Observations, SettingsWrite
from demo.plan import CEILING_RANGE, POOL_SIZE, RUN_SECONDS, Event, Goal

REACTION_TARGET_SECONDS = 15.0
DELIVERY_TARGET_SECONDS = 5.0


@dataclass(frozen=True)
class Check:
    """One check. `good` is None if there is no target or nothing to compare."""

    what: str
    value: str
    bar: str
    good: bool | None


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
        _delivery(observed, needed=busy is not None),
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
    return _seconds("spike: time until enough capacity was requested", delay, REACTION_TARGET_SECONDS)


def _delivery(observed: Observations, *, needed: bool) -> Check:
    what = "time until all agents applied a new worker limit (max; median)"
    if not needed and not _worker_writes(observed):
        return Check(what, "the limit did not change", f"<= {DELIVERY_TARGET_SECONDS:g} s", good=None)
    delays = [
        seconds
        for write in _worker_writes(observed)
        if (seconds := _seconds_until_applied(observed, write)) is not None
    ]
    if not delays:
        return Check(what, "never observed", f"<= {DELIVERY_TARGET_SECONDS:g} s", good=False)
    value = f"{max(delays):.1f} s; {median(delays):.1f} s of {len(delays)} writes"
    return Check(what, value, f"<= {DELIVERY_TARGET_SECONDS:g} s", max(delays) <= DELIVERY_TARGET_SECONDS)


def _worker_writes(observed: Observations) -> list[SettingsWrite]:
    changes = pairwise(observed.settings_writes)
    return [after for before, after in changes if before.settings.get("workers") != after.settings.get("workers")]


def _seconds_until_applied(observed: Observations, write: SettingsWrite) -> float | None:
    """Return the seconds until all agents that were serving applied a write. Ignore those that terminated first."""
    serving = {sample.pod for sample in observed.agents if write.at - 1.5 <= sample.at <= write.at}
    delays = []
    for pod in serving:
        after = [sample for sample in observed.agents if sample.pod == pod and sample.at > write.at]
        first = next((sample.at for sample in after if sample.generation >= write.generation), None)
        if first is not None:
            delays.append(first - write.at)
        elif after and after[-1].at - write.at > DELIVERY_TARGET_SECONDS:
            delays.append(after[-1].at - write.at)  # it never applied the write
    return max(delays) if delays else None


def _outage(observed: Observations, outage: Span, wasted_off_per_minute: float | None) -> list[Check]:
    added = sum(outage.began <= b.at < outage.ended and b.replicas > a.replicas for a, b in pairwise(observed.sizes))
    wasted = wasted_per_minute(observed, outage.began, outage.ended)
    # Shown without a target, because it comes from another demo run with a different number of requests.
    without = "" if wasted_off_per_minute is None else f"; without the operator {wasted_off_per_minute:.0f}"
    return [
        _count("outage: scale-outs", added),
        Check("outage: failed provider calls per minute", f"{wasted or 0:.0f}{without}", "", good=None),
    ]


def _ceiling(observed: Observations, began: float, busy: Span) -> Check:
    first = next((each.at - began for each in observed.ceilings if each.runs is not None), None)
    ceiling = observed.ceiling_at(busy.ended)
    return Check(
        f"concurrency ceiling for a pool of {POOL_SIZE}",
        "none detected" if ceiling is None or first is None else f"{ceiling}, first detected after {first:.0f} s",
        f"{CEILING_RANGE[0]} to {CEILING_RANGE[-1]}",
        ceiling in CEILING_RANGE,
    )


def _seconds(what: str, value: float | None, bar: float) -> Check:
    shown = "never" if value is None else f"{value:.1f} s"
    return Check(what, shown, f"<= {bar:g} s", value is not None and value <= bar)


def _count(what: str, value: int) -> Check:
    return Check(what, str(value), "0", value == 0)
