"""`agentscaler run`: loads the settings from the file, the environment and the flags, and starts the operator."""

from __future__ import annotations

import asyncio
import ctypes
import os
from enum import StrEnum
from pathlib import Path
from typing import Any

from agentscaler_cli.common.cluster import CliError


class LogFormat(StrEnum):
    """Formats of the operator's log."""

    JSON = "json"
    TEXT = "text"


M_ARENA_MAX = -8
"""From glibc's malloc.h."""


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
    # Importing kopf and the operator takes a second, which the other commands should not pay.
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
