"""Simulates policies on a history, with pods whose behavior reproduces what the history has recorded."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Any, Final

import numpy as np

from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.wording import counted
from agentscaler_cli.access.outcomes import Outcomes
from agentscaler_cli.access.service import Service
from agentscaler_cli.simulate.backtest import History, Span, fit_model, holes, max_requests, together, trace
from agentscaler_cli.simulate.baselines.hpa import Hpa
from agentscaler_cli.simulate.engine.model import ServiceModel, Variant, Workers
from agentscaler_cli.simulate.engine.state import MAX_WORKERS
from agentscaler_cli.simulate.ranking import Contestant, Done, compare, operator_contestant
from agentscaler_cli.simulate.report.ranking import Course
from agentscaler_cli.simulate.steps import joined
from agentscaler_cli.subcommands.simulation.backtest_capacity import Capacity, calibrated, hidden_wait
from agentscaler_cli.subcommands.simulation.backtest_policies import RECORDED_PODS, RecordedPods, UngatedOperator
from agentscaler_cli.subcommands.simulation.backtest_recorded import Recorded, recorded
from agentscaler_cli.subcommands.simulation.progress import Bar, bar, chooses_interpreter
from agentscaler_cli.terminal.errors import CliError

CURRENT: Final = "agentscaler"
HPA: Final = "hpa-inflight"
NO_LIMIT_BYTES: Final = 2**50


@dataclass(frozen=True, slots=True)
class Setup:
    """A model of the service for one capacity of its pods."""

    of: Service
    history: History
    spans: Sequence[Span]
    capacity: Capacity
    variant: Variant
    recorded: Recorded
    notes: tuple[str, ...]
    """Sentences that say what was measured and what was assumed."""


def setup(
    of: Service, history: History, outcomes: Outcomes, spans: Sequence[Span], *, capacity: Capacity, base: Variant
) -> Setup:
    """Model the service as far as its history allows."""
    wait = of.policy.objectives.queue_wait
    late_after_seconds = wait.target_seconds if wait is not None else ServiceModel().late_after_seconds
    stated = ServiceModel(late_after_seconds=late_after_seconds, grace_seconds=of.grace_seconds, cpu_limit_cores=inf)
    load, model = calibrated(history, outcomes, capacity, stated)
    fitted = fit_model(history, model)
    has_limit = capacity.is_enforced or of.policy.has_inbound_gate
    is_free = has_limit and of.policy.workers.mode is Mode.AUTO and fitted.memory_known
    limit = of.memory_limit_bytes
    variant = replace(
        base,
        workers=Workers.FREE if is_free else Workers.FROZEN,
        memory_limit_bytes=limit or NO_LIMIT_BYTES,
        start_up_seconds=of.start_up_seconds,
        model=fitted.model,
    )
    hidden_minutes = float(hidden_wait(history, capacity).sum()) * history.step_seconds / 60.0
    capacity_note = (
        f"A simulated pod serves {counted(capacity.runs, 'run')} at once: {capacity.source}. Further runs wait, and "
        f"fail after {model.give_up_after_seconds:.0f} s."
    )
    pods_note = (
        f"Pods become ready after {of.start_up_seconds:.0f} s and have {of.grace_seconds:.0f} s to finish their runs. "
        + (f"Their memory limit is {limit / 2**20:.0f} MiB." if limit else "They have no memory limit.")
    )
    notes = [capacity_note, *fitted.notes, pods_note]
    if model.error_share:
        notes.append(f"{100 * model.error_share:.2g} % of the runs failed at a low load, and so fail under any policy.")
    if hidden_minutes:
        notes.append(
            f"The pods were full for {counted(hidden_minutes, 'minute')}, and their metrics omit the wait for a worker "
            "and the clients that gave up. The recorded latency and failures are lower bounds. So is the simulated "
            "load, and every policy may need more pods."
        )
    seen = replace(recorded(history, outcomes, spans, late_after_seconds), misses_waits=bool(hidden_minutes))
    lower, upper = seen.p95_bucket
    if seen.p95_seconds is not None and upper < inf:
        notes.append(f"The recorded p95 is an estimate within the histogram's bucket from {lower:g} s to {upper:g} s.")
    return Setup(of, load, spans, capacity, variant, seen, tuple(notes))


def proven(setups: Iterable[Setup], *, interpreted: bool) -> tuple[Setup, list[str]]:
    """Return the first setup in which the recorded pods reproduce the history, and why the others were rejected.

    If none does, return the first one whose capacity the user has stated, because there is nothing left to ask for.

    Raises:
        CliError: No setup does, and no capacity is stated.
    """
    rejections: list[str] = []
    stated: Setup | None = None
    for each in setups:
        if each.capacity.is_enforced:
            return each, rejections
        if each.capacity.runs > MAX_WORKERS:
            problem = f"the simulator's limit of {MAX_WORKERS} is exceeded"
        elif each.capacity.is_observed and each.recorded.p95_bucket[1] == inf:
            problem = "nothing can confirm it, because the recorded latency exceeds the histogram's last bucket"
        else:
            with bar(len(each.spans)) as shown:
                done = _play(each, RECORDED_PODS, None, seed=0, shown=shown, interpreted=interpreted, is_check=True)
            stated = stated or (None if each.capacity.is_observed else each)
            problem = each.recorded.disagreement(_row(each, done))
        if not problem:
            return each, rejections
        rejections.append(
            f"A capacity of {counted(each.capacity.runs, 'run')} per pod ({each.capacity.source}) does not fit the "
            f"history: with the recorded pods, {problem}."
        )
    if stated is not None:
        return stated, []
    reasons = " ".join(rejections) or "The pods report no worker limit, and their history does not show one."
    raise CliError(
        f"Cannot simulate the service, because the capacity of its pods is unknown. {reasons} "
        "Set spec.tuning.workers.initial to the number of runs that one pod serves at once, such as its threads. "
        "To leave the object unchanged, set it in a copy of the manifest and pass that with --with."
        + (" Also check --routing." if rejections else ""),
        exit_code=2,
    )


def is_interpreted(history: History, spans: Sequence[Span], simulations: int) -> bool:
    """Return whether Python should interpret the kernel for this many simulations of the history."""
    return chooses_interpreter(round(simulations * sum(max_requests(history, [span]) for span in spans)))


def simulate(
    chosen: Setup, policies: Mapping[str, Policy | None], *, seeds: int, plots: bool, interpreted: bool
) -> tuple[list[dict[str, Any]], list[Course]]:
    """Return a row for each seed and policy, and the course of the first seed if `plots` is set."""
    history = chosen.history
    step = history.step_seconds
    rows: list[dict[str, Any]] = []
    runs = {}
    with bar(seeds * len(chosen.spans) * len(policies)) as shown:
        for seed in range(seeds):
            for name, policy in policies.items():
                with_steps = plots and seed == 0
                done = _play(chosen, name, policy, seed=seed, shown=shown, interpreted=interpreted, steps=with_steps)
                rows.append(_row(chosen, done))
                pieces = zip(chosen.spans, done, strict=True)
                if parts := [(span.first * step, each.steps) for span, each in pieces if each.steps is not None]:
                    runs[name] = joined(parts, len(history) * step)
    return rows, [Course(history.name, runs, holes(history, chosen.spans), history.started_at)] if runs else []


def _play(
    chosen: Setup,
    name: str,
    policy: Policy | None,
    *,
    seed: int,
    shown: Bar,
    interpreted: bool,
    steps: bool = False,
    is_check: bool = False,
) -> list[Done]:
    """Simulate one policy on each span. It starts with the pods that the service had."""
    variant = chosen.variant
    if policy is not None and name != CURRENT and policy.workers.initial != chosen.of.policy.workers.initial:
        variant = variant.with_workers(policy.workers.initial or variant.model.workers)
    results: list[Done] = []
    for span in chosen.spans:
        pods = np.fmax(chosen.history.pods[span.first : span.last], 1).astype(int).tolist()
        results += compare(
            trace(chosen.history, span, seed),
            [_contestant(chosen, name, policy, span, pods)],
            replace(variant, first_replicas=pods[0]),
            seed,
            with_steps=steps,
            started=shown.describe,
            progress=shown.advance_partly,
            reference=not is_check,
            interpreted=interpreted,
        )
        shown.advance()
    return results


def _contestant(chosen: Setup, name: str, policy: Policy | None, span: Span, pods: list[int]) -> Contestant:
    step = chosen.history.step_seconds
    if name == RECORDED_PODS:
        return Contestant(name, lambda _: RecordedPods(pods, step))
    if policy is None:
        bounds = chosen.of.policy.replicas
        return Contestant(name, lambda _: Hpa(minimum=max(bounds.min, 1), maximum=bounds.max))
    sees_queue = chosen.capacity.is_enforced or policy.has_inbound_gate
    started_at = chosen.history.started_at + span.first * step
    if sees_queue:
        return operator_contestant(name, policy, started_at)
    return operator_contestant(name, policy, started_at, UngatedOperator)


def _row(chosen: Setup, done: Sequence[Done]) -> dict[str, Any]:
    hours = [span.steps * chosen.history.step_seconds / 3600.0 for span in chosen.spans]
    return together([each.row for each in done], hours, np.concatenate([each.latencies for each in done]))
