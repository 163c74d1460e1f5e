"""``python -m harness.kind up`` runs a cluster with Prometheus and the operator until Ctrl-C.

Scenarios that start in the meantime with the same ``AGENTSCALER_CLUSTER`` use that cluster and leave it running.
"""

from __future__ import annotations

import signal
import sys
import threading
from contextlib import suppress
from typing import Annotated

import typer

from harness.kind import agents as unchanged
from harness.kind import operator
from harness.kind.host import docker_engine, registry
from harness.kind.lifecycle import kind_cluster
from harness.kind.stages import summary

app = typer.Typer(add_completion=False, help=__doc__, pretty_exceptions_enable=False)


@app.command()
def up(
    name: Annotated[str, typer.Option(help="Name of the cluster.", envvar="AGENTSCALER_CLUSTER")] = "agentscaler",
    *,
    install: Annotated[bool, typer.Option(help="Install the operator.")] = True,
    worker: Annotated[bool, typer.Option(help="Add a second node, as `make e2e SUITE=drain` needs.")] = False,
) -> None:
    """Run a cluster until Ctrl-C, then delete it."""
    with kind_cluster(name, worker=worker) as cluster:
        if install:
            operator.install(cluster)
        print(summary())
        for variable, value in cluster.engine.environment.items():
            print(f"export {variable}={value}")
        print(f"export KUBECONFIG={cluster.kubeconfig}")
        _wait("Press Ctrl-C to delete the cluster.")


@app.command()
def engine() -> None:
    """Run only the Docker engine, for other processes to use. Ctrl-C stops it and their clusters."""
    with docker_engine() as running:
        for variable, value in running.environment.items():
            print(f"export {variable}={value}")
        _wait("Press Ctrl-C to stop the engine.")


@app.command()
def agents() -> None:
    """Build the images of the example agents that have no Agentscaler code, and print their sizes."""
    with docker_engine() as running:
        source = registry(running)
        for name in (unchanged.build(running, source, each) for each in unchanged.PORTS):
            size = running.docker("image", "inspect", "--format", "{{.Size}}", name).stdout
            print(f"{int(size) / 1e6:7.1f} MB  {name}", flush=True)


def _wait(text: str) -> None:
    print(text, flush=True)
    with suppress(KeyboardInterrupt):
        threading.Event().wait()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # leave through the context managers
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell starts background jobs with it ignored
    app()
