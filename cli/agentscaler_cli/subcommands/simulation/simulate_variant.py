"""Turn the options of `simulate` and `backtest` into a simulator variant, and describe it to the user."""

from __future__ import annotations

from dataclasses import asdict, replace
from math import inf, isfinite
from typing import Final

from agentscaler.core.model.wording import pluralized
from agentscaler_cli.simulate.engine.model import (
    MEGABYTE,
    Dependency,
    MemoryDistribution,
    Routing,
    ServiceModel,
    Slowdown,
    StartUp,
    Variant,
    Workers,
)
from agentscaler_cli.subcommands.simulation.simulate_options import RoutingChoice, ServiceOptions
from agentscaler_cli.terminal.errors import CliError

PAGE_CACHE_MB_PER_RUN: Final = 5.0
_ROUTING: Final = {
    Routing.RANDOM: "Each run goes to a random ready pod, as behind a Kubernetes Service.",
    Routing.PINNED: "Keep-alive connections stay with the pod that they first reached.",
    Routing.LEAST_LOADED: "Each run goes to the pod with the fewest runs.",
    Routing.SHARED: "All pods take runs from one queue. To simulate a Kubernetes Service, pass --routing random.",
}


def routed(routing: RoutingChoice, *, connection_close: bool) -> Variant:
    """Return the default variant with this routing.

    Raises:
        CliError: The options contradict each other.
    """
    if connection_close and routing is not RoutingChoice.PINNED:
        raise CliError("--connection-close only affects keep-alive connections. Add --routing pinned.", exit_code=2)
    return Variant(routing=Routing(routing.value), close_when_queued=connection_close)


def variant_of(options: ServiceOptions) -> Variant:
    """Return the variant that the options describe. `for_trace` adds the part that depends on the trace.

    Raises:
        CliError: A value is invalid, or options contradict each other.
    """
    _validate(options)
    variant = routed(options.routing, connection_close=options.connection_close)
    model = ServiceModel(
        pool_size=options.pool_size,
        usable_cores=options.usable_cores or inf,
        timeout_seconds=options.timeout_seconds or inf,
        retains_memory=options.retain_memory,
        page_cache_mb_per_run=PAGE_CACHE_MB_PER_RUN if options.page_cache else 0.0,
    )
    if options.heap_percent is not None:
        model = model.with_memory(options.heap_percent / 100 * variant.memory_limit_bytes / MEGABYTE, 0.0)
    return replace(
        variant,
        workers=Workers.FROZEN if options.freeze_workers else Workers.FREE,
        memory=MemoryDistribution(options.memory),
        startup=StartUp(options.startup),
        outages=options.outages,
        scrape_seconds=options.scrape_seconds,
        memory_sample_seconds=options.memory_sample_seconds or 0.0,
        dependency=None if options.dependency_limit is None else Dependency(options.dependency_limit),
        model=model,
    )


def for_trace(variant: Variant, options: ServiceOptions, duration_seconds: float) -> Variant:
    """Place the slow period of the provider, if there is one, in the middle third of a trace."""
    if options.slow_provider is None:
        return variant
    return replace(variant, slowdown=Slowdown(options.slow_provider, duration_seconds / 3, 2 * duration_seconds / 3))


def _validate(options: ServiceOptions) -> None:
    for name, value in asdict(options).items():
        if isinstance(value, float) and not isfinite(value):
            raise CliError(f"--{name.replace('_', '-')} must be a finite number, not {value}.", exit_code=2)
    for flag, value, choices in (
        ("--memory", options.memory, MemoryDistribution),
        ("--startup", options.startup, StartUp),
    ):
        if value not in list(choices):
            raise CliError(f"{flag} must be {' or '.join(choices)}, not {value!r}.", exit_code=2)
    if options.heap_percent is not None and (options.retain_memory or options.memory != MemoryDistribution.TYPICAL):
        raise CliError(
            "--heap-percent makes memory independent of runs. Remove it, or remove --memory and --retain-memory.",
            exit_code=2,
        )


def routing_note(variant: Variant) -> str:
    """Say which routing was simulated."""
    closes = " A pod that has a queue closes them." if variant.close_when_queued else ""
    return f"Routing: {variant.routing}. {_ROUTING[variant.routing]}{closes}"


def agent_notes(options: ServiceOptions) -> list[str]:
    """Say how the simulated agent differs from the default one."""
    traits = (
        (options.pool_size, "a pool of {:g} run(s) per pod"),
        (options.usable_cores, "usable cores: {:g}"),
        (options.timeout_seconds, "clients time out after {:g} s"),
        (options.heap_percent, "a fixed heap at {:g} % of the memory limit"),
        (options.page_cache, "a growing page cache"),
        (options.retain_memory, "freed memory is not returned"),
        (options.memory_sample_seconds, "memory is sampled about every {:g} s"),
        (options.slow_provider, "runs take {:g} times as long in the middle third of the trace"),
        (options.dependency_limit, "a shared dependency serves {:g} run(s) at a time"),
    )
    phrases = [pluralized(text.format(value)) for value, text in traits if value]
    return [f"Agent: {'; '.join(phrases)}."] if phrases else []
