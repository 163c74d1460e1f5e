"""``python -m harness tools`` installs the binaries, ``up`` runs a control plane and Prometheus until Ctrl-C."""

from __future__ import annotations

import signal
import sys
import threading
from typing import Annotated

import typer
from rich.console import Console
from rich.table import Column, Table

from harness import tools
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus

app = typer.Typer(add_completion=False, help=__doc__, pretty_exceptions_enable=False)


@app.command("tools")
def install(
    names: Annotated[
        list[str] | None, typer.Argument(help="Tools to install. Default: those that `make test` needs.")
    ] = None,
    full: Annotated[bool, typer.Option("--full", help="Install the tools for `make test FULL=1`.")] = False,
    every: Annotated[bool, typer.Option("--all", help="Also install the tools for `make e2e`.")] = False,
) -> None:
    """Download or compile missing tools, and list them."""
    try:
        default = tools.FOR_CI if every else tools.ALL if full else map(tools.quickest, tools.ESSENTIAL)
        binaries = tools.ensure(*(names or default))
    except RuntimeError as error:
        sys.exit(f"tools: {error}")
    table = Table("tool", "version", "MiB", Column("directory", overflow="fold"))
    for name, path in binaries.items():
        table.add_row(name, tools.version(name, path), f"{path.stat().st_size / 2**20:.0f}", str(path.parent))
    Console().print(table)


@app.command()
def up(nodes: Annotated[int, typer.Option(help="Number of simulated nodes.")] = 1) -> None:
    """Run a control plane with the CRDs and a Prometheus until Ctrl-C."""
    with ControlPlane(nodes=nodes) as cluster, Prometheus() as prometheus:
        cluster.install_crds()
        print(f"export KUBECONFIG={cluster.kubeconfig}\nAPI server  {cluster.url}\nPrometheus  {prometheus.url}")
        print("Press Ctrl-C to stop both.", flush=True)
        threading.Event().wait()


if __name__ == "__main__":
    # Leave through the context managers. SIGINT is ignored by default where a shell started us with &.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: sys.exit(0))
    app()
