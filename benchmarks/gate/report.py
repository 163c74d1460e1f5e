"""The results as Markdown. A missed target is printed in bold."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from benchmarks.gate import cases as played
from benchmarks.gate import fairness as fair
from benchmarks.gate import nesting as nested
from benchmarks.gate import provider as providers
from benchmarks.gate import sharing, streaming
from benchmarks.gate import tokens as streamed
from benchmarks.gate.offers import OfferRate
from benchmarks.gate.overhead import Row
from benchmarks.gate.sharing import Disruption, Waits

MAX_TOKEN_CPU_RELATIVE_TO_GO = 3.0
"""A ratio, because the CPU time of a token differs more between machines than between versions."""
MAX_LATE_PERCENT = 1.0
MAX_ADDED_MS, MAX_CPU_MS, MIN_RUNS_A_SECOND = 1.5, 1.2, 1200
MAX_REST_MEBIBYTES, MAX_STREAMS_MEBIBYTES, MAX_START_CPU_SECONDS = 45.0, 49.0, 1.0
MIN_BATCH_GAIN = 1.4


def tokens(rows: Sequence[streamed.Row]) -> str:
    """Format the CPU time of a token."""
    load_average = max(row.load_average for row in rows)
    return section(
        "CPU per token",
        f"A run streams {streaming.TOKENS_PER_RUN} tokens at {streaming.TOKENS_PER_SECOND} per second through both "
        "proxies, with TLS to the provider. The target is at most\n"
        f"{MAX_TOKEN_CPU_RELATIVE_TO_GO:g} times the CPU time of Go's proxy. The machine's load average reached "
        f"{load_average:.1f}.",
        "Streams | Proxy | CPU per token, ms | Relative to Go | CPU, millicores",
        (
            (
                row.streams,
                row.proxy,
                f"{row.cpu_ms_per_token:.3f}",
                _marked(f"{row.relative_to_go:.2f}", missed=row.relative_to_go > MAX_TOKEN_CPU_RELATIVE_TO_GO),
                f"{row.millicores:.0f}",
            )
            for row in rows
        ),
    )


def overhead(rows: Sequence[Row]) -> str:
    """Format the cost of each path to the agent. The first row is the direct one."""
    return section(
        "Overhead",
        "One agent with free workers. [README.md](README.md#make-bench-gate) lists the targets.",
        "Path | p50, ms | p99, ms | CPU per run, ms | Runs per second | Token delay, ms | MiB at rest "
        "| MiB with 200 streams | CPU until ready, s",
        (
            (
                row.way,
                _marked(f"{row.p50_ms:.2f}", missed=row.p50_ms - rows[0].p50_ms > MAX_ADDED_MS),
                f"{row.p99_ms:.2f}",
                _marked(f"{row.cpu_ms_a_run:.2f}", missed=row.cpu_ms_a_run > MAX_CPU_MS),
                _marked(f"{row.most_runs_a_second:,.0f}", missed=row.most_runs_a_second < MIN_RUNS_A_SECOND),
                f"{row.token_late_ms:.2f}",
                _marked(f"{row.rest_mebibytes:.1f}", missed=row.rest_mebibytes > MAX_REST_MEBIBYTES),
                _marked(f"{row.streams_mebibytes:.1f}", missed=row.streams_mebibytes > MAX_STREAMS_MEBIBYTES),
                _marked(f"{row.start_cpu_seconds:.2f}", missed=row.start_cpu_seconds > MAX_START_CPU_SECONDS),
            )
            for row in rows
        ),
    )


def waits(rows: Sequence[Waits]) -> str:
    """Format the queue waits."""
    return section(
        "Queue wait",
        f"{sharing.PODS} gates with {sharing.WORKERS} workers each at {sharing.LOAD:.0%} load. Runs take "
        f"{sharing.RUN_SECONDS} s on average. A run is late if it waits more than {sharing.LATE_SECONDS} s or fails.\n"
        f"Pinned clients reach only {sharing.PINNED_PODS} of the pods. "
        f"The target with a shared queue is at most {MAX_LATE_PERCENT:.0f}% late.",
        "Routing | Shared queue | Runs | Late | p99 wait, s | Failed | Started twice",
        (
            (
                *(row.routing, "Yes" if row.shared_queue else "No", f"{row.runs:,}"),
                _marked(f"{row.late_percent:.1f}%", missed=row.shared_queue and row.late_percent > MAX_LATE_PERCENT),
                *(f"{row.p99_wait_seconds:.2f}", row.failed, _zero(row.started_twice)),
            )
            for row in rows
        ),
    )


def offers(rows: Sequence[OfferRate]) -> str:
    """Format the offer rates."""
    return section(
        "Offer rate",
        "All workers are busy, so every offer is declined. The rate must follow the pods that have a queue, not the "
        "queued runs.",
        "Gates | Pods with a queue | Queued runs | Offers per second | Per pod with a queue | CPU per gate, %",
        (
            (
                *(row.gates, row.queued_pods, f"{row.queued_runs:,}", f"{row.offers_a_second:.0f}"),
                *(f"{row.offers_a_second / max(1, row.queued_pods):.1f}", f"{row.cpu_percent_a_gate:.1f}"),
            )
            for row in rows
        ),
    )


def disruption(rows: Sequence[Disruption]) -> str:
    """Format the failures."""
    return section(
        "Kill and rolling update",
        f"One of {sharing.PODS} gates is killed under load, and then the others are replaced, two at a time. Clients "
        "do not retry.\nOnly the runs on the killed pod, or passing through it, may fail.",
        "Runs | Failed on the killed pod | Failed passing through it | Other failures | Started twice",
        (
            (
                *(f"{row.runs:,}", row.failed_on_killed_pod, row.failed_through_killed_pod),
                *(_zero(row.other_failures), _zero(row.started_twice)),
            )
            for row in rows
        ),
    )


def provider(rows: Sequence[providers.Row]) -> str:
    """Format the runs that survive rate limits and outages."""
    return section(
        "Provider limits and outages",
        f"A run makes {providers.CALLS} calls of about 1 s through the OpenAI SDK, and all paths get the same runs. "
        f"The rate limit is {providers.CALLS_PER_SECOND:g} calls\nper second. Where other calls are throttled, they "
        "belong to two thirds of the runs, and the row covers the remaining runs.\nA paid call is wasted if its run "
        "fails. The target behind the gate is at most 1% of wasted calls.",
        "Provider | Path | Runs | Finished | Paid calls wasted | p50, s | p95, s",
        (
            (
                *(row.scenario, row.arm, row.runs, row.finished),
                _marked(f"{row.wasted_share:.1%}", missed=row.arm == providers.GATE and row.wasted_share > 0.01),
                *(f"{row.p50_seconds:.1f}", f"{row.p95_seconds:.1f}"),
            )
            for row in rows
        ),
    )


def cases(rows: Sequence[played.Row]) -> str:
    """Format the cases from field reports."""
    return section(
        "Agents and faults",
        "Real gates run between mocks, on a clock that skips idle time. An agent with a fallback or with optional "
        "calls has\n`neverHold`, if its gate knows the option. A gate must finish no fewer runs than no gate, and "
        "create no batch twice.",
        "Case | Path | Runs | Finished | p50, s | p95, s | Failed calls | Paid calls wasted | Copies of a batch",
        (
            (
                *(row.case, row.arm, row.result.runs),
                _marked(str(row.result.finished), missed=row.result.finished < row.without_gate.finished),
                *(f"{row.result.p50_seconds:.1f}", f"{row.result.p95_seconds:.1f}"),
                *(row.result.failed_calls, f"{row.result.wasted_share:.1%}"),
                _marked(str(row.result.most_executions or ""), missed=row.result.most_executions > 1),
            )
            for row in rows
        ),
    )


def fairness(rows: Sequence[fair.Row]) -> str:
    """Format what users and a batch get from each order."""

    def protects(row: fair.Row) -> bool:
        waits = row.arm.load != fair.RATE_LIMIT and row.result.p95_wait_runs > fair.MAX_WAIT_RUNS
        return not waits and not row.result.users_failed

    def cells(row: fair.Row) -> tuple[object, ...]:
        arm, result, limited = row.arm, row.result, row.arm.load == fair.RATE_LIMIT
        caps = [
            each.result.batch_runs for each in rows if each.arm.load == arm.load and each.arm.cap and protects(each)
        ]
        gain = result.batch_runs / max(caps) if arm.fair and caps and not limited else None
        waits = arm.fair and not limited and result.p95_wait_runs > fair.MAX_WAIT_RUNS
        return (
            *(arm.load, arm.name, _marked(f"{result.p95_wait_runs:.2f}", missed=waits)),
            f"{result.p95_latency_seconds:.1f}",
            _marked(f"{result.users_failed} of {result.user_runs}", missed=arm.fair and result.users_failed > 0),
            result.batch_runs,
            "" if gain is None else _marked(f"{gain:.2f}", missed=gain < MIN_BATCH_GAIN),
        )

    low, high = fair.BUSY_WORKERS[fair.VARYING]
    return section(
        "Users beside a batch",
        f"{fair.PODS} real gates with {fair.WORKERS} workers each share a queue, on a clock that skips idle time. Runs "
        f"take {fair.RUN_SECONDS:g} s on average.\nOne client sends {fair.BATCH_CONCURRENCY} runs at a time for "
        f"{fair.SECONDS:g} s. Steady users keep {fair.BUSY_WORKERS[fair.STEADY][0]:g} workers busy, and the others "
        f"alternate between {low:g} and {high:g}.\nUnder the rate limit, one gate has all workers, and users need half "
        f"of the limit. The targets for the fair queue are a wait\nof at most {fair.MAX_WAIT_RUNS} run times, no "
        f"failed user, and {MIN_BATCH_GAIN} times the batch runs of the best cap that meets the first two.",
        "Load | Order | Users' p95 wait, run times | Users' p95 latency, s | Users rejected or failed | Batch runs "
        "| Relative to the best cap",
        map(cells, rows),
    )


def nesting(rows: Sequence[nested.Row]) -> str:
    """Format the parents that finish."""
    return section(
        "Nested runs",
        f"Parents fill all {nested.WORKERS} workers of each new gate. Each then calls a child that looks like any "
        f"other request.\nWith extra runs, all parents must finish within {nested.PATIENCE_SECONDS:g} s.",
        "Case | Extra runs allowed | Parents | Finished | Time, s | Extra runs",
        (
            (
                *(row.case, "Yes" if row.extra_runs_allowed else "No", row.parents),
                _marked(str(row.finished), missed=row.extra_runs_allowed and row.finished < row.parents),
                *(f"{row.seconds:.0f}", row.extra_runs),
            )
            for row in rows
        ),
    )


def section(title: str, text: str, columns: str, rows: Iterable[Sequence[object]]) -> str:
    """Format a heading, a paragraph and a table."""
    rule = "|---" * (columns.count("|") + 1) + "|"
    lines = ("| " + " | ".join(map(str, row)) + " |" for row in rows)
    return "\n".join([f"## {title}", "", text, "", f"| {columns} |", rule, *lines, ""])


def _marked(text: str, *, missed: bool) -> str:
    return f"**{text}**" if missed else text


def _zero(count: int) -> str:
    return _marked(str(count), missed=count > 0)
