"""The results as Markdown. A missed target is printed in bold."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from benchmarks.gate import cases as played
from benchmarks.gate import sockets as opened
from benchmarks.gate import streaming
from benchmarks.gate import tokens as streamed
from benchmarks.gate.overhead import Row

MAX_TOKEN_CPU_RELATIVE_TO_GO = 3.0
"""A ratio, because the CPU time of a token differs more between machines than between versions."""
MIN_COMPRESSED_SOCKETS = 2_000
MAX_ADDED_MS, MAX_CPU_MS, MIN_RUNS_A_SECOND = 1.5, 1.2, 1200
MAX_REST_MEBIBYTES, MAX_STREAMS_MEBIBYTES, MAX_START_CPU_SECONDS = 45.0, 49.0, 1.0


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


def sockets(rows: Sequence[opened.Row]) -> str:
    """Format the cost of WebSockets."""
    return section(
        "WebSockets",
        "A time covers one message in each direction. The gate has its default memory limit of 128 MiB.",
        "Proxy | CPU per audio frame, ms | CPU per token, ms | Compressed sockets | MiB with those",
        (
            (
                row.proxy,
                f"{row.audio_cpu_ms:.3f}",
                f"{row.token_cpu_ms:.3f}",
                _marked(f"{row.compressed_sockets:,}", missed=row.compressed_sockets < MIN_COMPRESSED_SOCKETS),
                f"{row.mebibytes:.1f}",
            )
            for row in rows
        ),
    )


def overhead(rows: Sequence[Row]) -> str:
    """Format the cost of each path to the agent. The first row is the direct one."""
    return section(
        "Overhead",
        "One agent with free workers. [Gate](README.md#targets-of-the-gate) lists the targets.",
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


def section(title: str, text: str, columns: str, rows: Iterable[Sequence[object]]) -> str:
    """Format a heading, a paragraph and a table."""
    rule = "|---" * (columns.count("|") + 1) + "|"
    lines = ("| " + " | ".join(map(str, row)) + " |" for row in rows)
    return "\n".join([f"## {title}", "", text, "", f"| {columns} |", rule, *lines, ""])


def _marked(text: str, *, missed: bool) -> str:
    return f"**{text}**" if missed else text
