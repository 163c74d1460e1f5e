"""`agentscaler run`: loads the settings from the file, the environment and the flags, and starts the operator."""

from __future__ import annotations

import asyncio
import ctypes
import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.options import Kubeconfig


class LogFormat(StrEnum):
    """Formats of the operator's log."""

    JSON = "json"
    TEXT = "text"


M_ARENA_MAX = -8
"""From glibc's malloc.h."""


def run(
    *,
    config: Annotated[Path | None, typer.Option(metavar="FILE", help="YAML configuration file.")] = None,
    namespace: Annotated[
        list[str] | None,
        typer.Option("--namespace", "-n", help="Namespace to watch. Can be repeated. Default: all namespaces."),
    ] = None,
    prometheus: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=URL", help="Prometheus server that spec.prometheus can refer to. Can be repeated."),
    ] = None,
    kubeconfig: Kubeconfig = None,
    tick_seconds: Annotated[float | None, typer.Option(help="Seconds between reconcile passes.")] = None,
    shards: Annotated[
        int | None, typer.Option(help="Number of shards that the replicas divide. Above 1, it needs leader election.")
    ] = None,
    port: Annotated[int | None, typer.Option(help="Port for /livez, /readyz, /metrics and /records.")] = None,
    log_format: Annotated[LogFormat | None, typer.Option(help="Format of the log, which goes to stderr.")] = None,
) -> None:
    """Run the operator until it receives SIGTERM.

    Flags override AGENTSCALER_* environment variables, which override the configuration file. The exit code is 2 if the
    settings are invalid, and another non-zero code after a fatal error.
    """
    try:
        code = run_operator(
            config,
            namespaces=namespace or None,
            prometheus=prometheus or [],
            kubeconfig=kubeconfig,
            tick_seconds=tick_seconds,
            shards=shards,
            port=port,
            log_format=log_format,
        )
    except CliError as error:
        fail(error)
    raise typer.Exit(code)


def run_operator(
    config: Path | None,
    *,
    namespaces: list[str] | None,
    prometheus: list[str],
    kubeconfig: str | None,
    tick_seconds: float | None,
    shards: int | None,
    port: int | None,
    log_format: LogFormat | None,
) -> int:
    """Run the operator until it stops, and return its exit code.

    Flags override the environment (AGENTSCALER_*), which overrides the file.

    Raises:
        CliError: The settings are invalid. The message names the field and the fix.
    """
    flags: dict[str, Any] = {
        "namespaces": namespaces,
        "prometheus": {name: {"url": url} for name, url in map(_server, prometheus)} or None,
        "kubeconfig": kubeconfig,
        "tick_seconds": tick_seconds,
        "shards": shards,
        "health_port": port,
        "log_format": None if log_format is None else log_format.value,
    }
    # Importing kopf and the operator takes a second, which `run --help` should not pay.
    from prometheus_client import disable_created_metrics  # noqa: PLC0415

    from agentscaler import app, operator_settings  # noqa: PLC0415

    overrides = {name: value for name, value in flags.items() if value is not None}
    try:
        loaded = operator_settings.load(config, os.environ, overrides)
    except operator_settings.SettingsError as error:
        raise CliError(str(error), exit_code=2) from error
    _share_arenas()
    # In the Prometheus text format, each `_created` series becomes a useless gauge.
    disable_created_metrics()  # type: ignore[no-untyped-call]  # the library has no annotation there
    return asyncio.run(app.run(loaded))


def _share_arenas() -> None:
    """Limit glibc to two malloc arenas.

    By default each request thread gets its own arena, which retains the memory of the largest response it has handled:
    about 70 MiB with 1,000 objects. Other C libraries have neither the call nor such arenas.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(M_ARENA_MAX, 2)


def _server(text: str) -> tuple[str, str]:
    name, separator, url = text.partition("=")
    if not separator or not name or not url:
        raise CliError(f"--prometheus {text}: expected NAME=URL, such as default=http://prometheus:9090", exit_code=2)
    return name, url
