"""The list of commands. The package `subcommands` implements them, and only the one that runs is imported."""

from __future__ import annotations

import gc
from importlib import import_module
from typing import Annotated, Any, Final, NamedTuple

import typer
from typer.main import get_command

from agentscaler import __version__
from agentscaler_cli.terminal.switches import Command, Group, TakesSeveralValues


class Entry(NamedTuple):
    """What is known about a command before its import."""

    panel: str
    module: str
    """The module below `subcommands`. It has a function with the name of the command."""
    summary: str
    """The first line of that function's docstring."""
    cls: type[Command] = Command
    parses_itself: bool = False


_INSPECT: Final = "Inspect a service"
_MIGRATE: Final = "Move an existing workload to Agentscaler"
_TRY: Final = "Try settings without changing a service"
_OPERATE: Final = "Install and run the components"

COMMANDS: Final = {
    "status": Entry(_INSPECT, "inspection.commands", "Show the state of AgentDeployments, with the worst first."),
    "explain": Entry(
        _INSPECT,
        "inspection.commands",
        "Explain why an AgentDeployment has this many replicas, and what would change that.",
    ),
    "history": Entry(
        _INSPECT,
        "inspection.history",
        "Show the recent decisions for an AgentDeployment, oldest first: what changed and why.",
    ),
    "adopt": Entry(
        _MIGRATE,
        "adoption.adopt",
        "Print an AgentDeployment in mode Recommend for a workload, with the settings of its HPA or KEDA ScaledObject.",
    ),
    "compare": Entry(
        _MIGRATE,
        "comparison.compare",
        "Show what a dry run would save and whether to switch, or what the switch has saved.",
    ),
    "inject": Entry(
        _MIGRATE,
        "adoption.inject",
        "Remove a workload's replicas field from manifests on standard input, and add the gate if it has one.",
    ),
    "handover": Entry(
        _MIGRATE,
        "adoption.handover",
        "Hand a running workload's replica count over to the operator, without changing a pod.",
    ),
    "simulate": Entry(
        _TRY,
        "simulation.simulate",
        "Simulate autoscaling policies on load traces, and compare their cost and SLO violations.",
        cls=TakesSeveralValues,
    ),
    "backtest": Entry(
        _TRY,
        "simulation.backtest",
        "Replay a service's load from Prometheus, and compare its policy with the HPA or with a changed manifest.",
    ),
    "replay": Entry(
        _TRY, "inspection.replay", "Recompute recorded decisions from their inputs and show any differences."
    ),
    "crds": Entry(
        _OPERATE,
        "crds",
        "Print the CustomResourceDefinition. Install it with `agentscaler crds | kubectl apply --server-side -f -`.",
    ),
    "run": Entry(_OPERATE, "run", "Run the operator until it receives SIGTERM."),
    "gate": Entry(
        _OPERATE,
        "adoption.gate_patch",
        "Run the gate, a sidecar proxy that limits, queues, measures and drains an agent's runs.",
        parses_itself=True,
    ),
}
"""In the order in which `--help` lists them."""
_GLOBAL_OPTIONS: Final = frozenset({"-n", "--namespace", "--context", "--kubeconfig"})
"""As in kubectl, these can also precede the command."""


def load(name: str) -> Any:
    """Import a command, and return it with its options."""
    entry = COMMANDS[name]
    was_collecting = gc.isenabled()
    gc.disable()  # Imports leave little garbage, so searching for it only slows them down.
    try:
        function = getattr(import_module(f"agentscaler_cli.subcommands.{entry.module}"), name)
    finally:
        if was_collecting:
            gc.enable()
    settings = {"ignore_unknown_options": True, "allow_extra_args": True} if entry.parses_itself else {}
    single = typer.Typer(add_completion=False)
    single.command(name, cls=entry.cls, add_help_option=not entry.parses_itself, context_settings=settings)(function)
    return get_command(single)


def _count_global_options(args: list[str]) -> int:
    """Return how many of the first arguments are global options and their values."""
    count = 0
    while count < len(args):
        if args[count] in _GLOBAL_OPTIONS:
            count += 2
        elif args[count].startswith("-n") or args[count].partition("=")[0] in _GLOBAL_OPTIONS:
            count += 1
        else:
            break
    return count


class _Program(Group):
    """Lists the commands by their summaries, and loads one when the arguments select it."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Pass kubectl's global options on to the command that follows them."""
        count = _count_global_options(args)
        options = args[:count]
        rest = args[count:]
        if rest and rest[0] in COMMANDS:
            return super().parse_args(ctx, [rest[0], *options, *rest[1:]])
        return super().parse_args(ctx, rest)

    def resolve_command(self, ctx: Any, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Return the name of the selected command, the command and its arguments."""
        name, _, rest = super().resolve_command(ctx, args)
        return name, name and load(name), rest


app = typer.Typer(
    name="agentscaler",
    cls=_Program,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)


def _version(requested: bool) -> None:
    if requested:
        print(f"agentscaler {__version__}")
        raise typer.Exit


@app.callback()
def main(
    *,
    _: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Autoscale LLM agent services: tune replicas, workers, cache and circuit breaker to meet their SLOs."""


for _name, _entry in COMMANDS.items():
    app.command(_name, help=_entry.summary, rich_help_panel=_entry.panel)(lambda: None)
