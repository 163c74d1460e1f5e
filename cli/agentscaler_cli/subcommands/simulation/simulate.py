"""`agentscaler simulate`: compare autoscaling policies on load traces, in virtual time."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from agentscaler_cli.subcommands.simulation.simulate_options import (
    ConnectionClose,
    DecimalMark,
    RoutingChoice,
    RoutingOption,
    ServiceOptions,
    TraceOptions,
    ValuesChoice,
)
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.simulation_extra import extra

JsonFile = Annotated[
    str | None, typer.Option("--json", metavar="OUT", help="Write the results as JSON. Use - for standard output.")
]
ReportFile = Annotated[
    Path | None, typer.Option(metavar="OUT.html", help="Write a self-contained HTML report with plots.")
]


def _agent_option(*names: str, **settings: Any) -> Any:
    return typer.Option(*names, rich_help_panel="Simulated agent", **settings)


def _file_option(**settings: Any) -> Any:
    return typer.Option(rich_help_panel="Trace files", **settings)


def simulate(
    *,
    trace: Annotated[
        list[str],
        typer.Option(
            metavar="FILE...",
            help="Load traces: CSV files with a time column and a load column, exports of Grafana, Prometheus, k6 or "
            "Locust, or synthetic:NAME (step, ramp, bursts, diurnal, recurring).",
        ),
    ],
    policy: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME...",
            help="Policies to compare: agentscaler, hpa-cpu, hpa-inflight, keda, kpa, static, or an AgentDeployment "
            "manifest (FILE.yaml). Add parameters as in hpa-inflight:target=0.5. Default: all named policies except "
            "static.",
        ),
    ] = None,
    routing: RoutingOption = RoutingChoice.SHARED,
    connection_close: ConnectionClose = False,
    scale: Annotated[
        float, typer.Option(help="Multiply the load. 0.5 keeps half of the requests, and 2 doubles them.")
    ] = 1.0,
    seeds: Annotated[int, typer.Option(min=1, help="Number of random seeds. The table shows their mean.")] = 1,
    scrape_seconds: Annotated[float, typer.Option(min=1, max=60, help="Prometheus scrape interval.")] = 15.0,
    freeze_workers: Annotated[
        bool, typer.Option("--freeze-workers", help="Keep the concurrency limit at 8 workers per pod.")
    ] = False,
    column: Annotated[
        str | None, _file_option(metavar="NAME", help="Column that contains the load, if that is ambiguous.")
    ] = None,
    values: Annotated[
        ValuesChoice | None,
        _file_option(
            metavar="KIND",
            help="What the load column contains. per-second, per-minute, per-hour: a request rate. count: requests per "
            "row. counter: a cumulative count. seconds, milliseconds: the duration of one request per row. Default: "
            "detected from the column's name and unit.",
        ),
    ] = None,
    decimal_mark: Annotated[
        DecimalMark | None, _file_option(metavar="point|comma", help="Decimal mark, for numbers such as 1,200.")
    ] = None,
    memory: Annotated[
        str, _agent_option(metavar="typical|heavy", help="Distribution of memory use per run.")
    ] = "typical",
    startup: Annotated[
        str, _agent_option(metavar="fixed|lognormal", help="Distribution of pod startup time.")
    ] = "fixed",
    outages: Annotated[bool, _agent_option("--outages", help="Add three model provider outages per day.")] = False,
    pool_size: Annotated[
        int | None,
        _agent_option(min=1, metavar="RUNS", help="Runs that a pod processes at a time. Others wait inside the agent."),
    ] = None,
    usable_cores: Annotated[
        float | None,
        _agent_option(
            min=0.01, metavar="CORES", help="Cores that the agent can use, such as 1 for one Python process."
        ),
    ] = None,
    timeout_seconds: Annotated[
        float | None,
        _agent_option(
            min=1,
            max=86_400,
            metavar="SECONDS",
            help="Total latency at which clients give up. Default: only after 60 s in a queue.",
        ),
    ] = None,
    heap_percent: Annotated[
        float | None,
        _agent_option(min=1, max=99, metavar="PERCENT", help="Keep memory at this share of the limit at any load."),
    ] = None,
    page_cache: Annotated[
        bool, _agent_option("--page-cache", help="Let reclaimable page cache fill memory up to 95 % of the limit.")
    ] = False,
    retain_memory: Annotated[
        bool, _agent_option("--retain-memory", help="Keep each pod's memory at its highest value when runs end.")
    ] = False,
    memory_sample_seconds: Annotated[
        float | None,
        _agent_option(
            min=1, metavar="SECONDS", help="Sample memory at this mean interval instead of at scrapes. cAdvisor: 15."
        ),
    ] = None,
    slow_provider: Annotated[
        float | None,
        _agent_option(
            min=1, max=100, metavar="FACTOR", help="Multiply run durations in the middle third of the trace."
        ),
    ] = None,
    dependency_limit: Annotated[
        int | None,
        _agent_option(min=1, metavar="RUNS", help="Runs that a backend shared by all pods serves at full speed."),
    ] = None,
    hindsight: Annotated[
        bool,
        typer.Option(
            "--hindsight",
            help="Also find the cheapest fixed worker count and HPA target for each trace. Adds about 50 simulations.",
        ),
    ] = False,
    json_file: JsonFile = None,
    report: ReportFile = None,
) -> None:
    """Simulate autoscaling policies on load traces, and compare their cost and SLO violations."""
    options = ServiceOptions(
        routing=routing,
        connection_close=connection_close,
        scrape_seconds=scrape_seconds,
        freeze_workers=freeze_workers,
        memory=memory,
        startup=startup,
        outages=outages,
        pool_size=pool_size,
        usable_cores=usable_cores,
        timeout_seconds=timeout_seconds,
        heap_percent=heap_percent,
        page_cache=page_cache,
        retain_memory=retain_memory,
        memory_sample_seconds=memory_sample_seconds,
        slow_provider=slow_provider,
        dependency_limit=dependency_limit,
    )
    traces = TraceOptions(trace, scale, column, values, decimal_mark)
    try:
        extra("agentscaler_cli.subcommands.simulation.simulate_run").run(
            traces, policy or [], options, seeds=seeds, pairs=hindsight, json_file=json_file, report=report
        )
    except CliError as error:
        fail(error)
    except MemoryError:
        fail(
            CliError(
                "The simulation has run out of memory. Use a smaller --scale, or a shorter trace.",
                exit_code=2,
            )
        )
