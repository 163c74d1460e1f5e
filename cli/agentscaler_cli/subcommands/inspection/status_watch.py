"""`agentscaler status --watch`: refreshes the table of `status`."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator
from functools import partial
from time import sleep, time

from rich.console import Group
from rich.live import Live
from rich.text import Text

from agentscaler_cli.subcommands.inspection.status import Frame, table
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import clock, console, sentence
from agentscaler_cli.terminal.options import Output, TableOutput, machine_readable


def rendered(shown: Frame, *, with_namespace: bool, wide: bool, now: float) -> Group:
    """Render a frame below its time."""
    notices = [Text(sentence(shown.notice), "yellow")] if shown.notice else []
    rows = table(shown.rows, with_namespace=with_namespace, wide=wide, now=now)
    return Group(Text(clock(now), "dim"), *notices, rows if shown.rows else Text("No AgentDeployments found."))


def watch(
    read: Callable[[], Frame], interval_seconds: float, *, with_namespace: bool, output: TableOutput | None
) -> None:
    """Show frames until the user interrupts. A terminal is redrawn; a pipe gets each frame that differs.

    Raises:
        CliError: The first frame could not be read.
    """
    screen = console()
    frames = _frames(read, interval_seconds)
    form = machine_readable(output)
    render = partial(rendered, with_namespace=with_namespace, wide=output is TableOutput.WIDE)
    try:
        if screen.is_terminal and form is None:
            with Live(console=screen, auto_refresh=False) as live:
                for each in frames:
                    live.update(render(each, now=time()), refresh=True)
        previous = None
        for each in frames:
            if each != previous and form is not None:
                _print_document(each, form)
            elif each != previous:
                screen.print(render(each, now=time()), "")
            previous = each
    except KeyboardInterrupt:
        return


def _print_document(shown: Frame, form: Output) -> None:
    """Print a frame as one line of JSON, or as one YAML document."""
    text = f"{json.dumps(shown.rows)}\n" if form is Output.JSON else f"---\n{form.text(shown.rows)}"
    print(text, end="", flush=True)
    if shown.notice:
        print(f"Warning: {sentence(shown.notice)}", file=sys.stderr)


def _frames(read: Callable[[], Frame], interval_seconds: float) -> Iterator[Frame]:
    last = read()
    while True:
        yield last
        sleep(interval_seconds)
        try:
            last = read()
        except CliError as error:
            last = Frame(last.rows, f"The table is out of date: {error}")
