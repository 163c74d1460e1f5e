"""The arguments that name AgentDeployments. A shell completes them from the cluster."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from agentscaler.files.manifest_objects import name_of
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.terminal.errors import CliError

_FORMS: Final = "as NAME, NAMESPACE/NAME, or KIND/NAME of its workload"


def complete_name(ctx: typer.Context, incomplete: str) -> list[str]:
    """Return the names that begin with the typed text. An error would garble the command line, so it gives none."""
    try:
        with Cluster(ctx.params.get("kubeconfig"), ctx.params.get("context")) as cluster:
            bodies = cluster.list(ctx.params.get("namespace") or cluster.namespace)
    except CliError:
        return []
    return [name for name in map(name_of, bodies) if name.startswith(incomplete)]


Name = Annotated[str, typer.Argument(metavar="NAME", help=f"AgentDeployment, {_FORMS}.", autocompletion=complete_name)]
Names = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[NAME]...",
        help=f"AgentDeployments, each {_FORMS}. Default: all in the namespace.",
        show_default=False,
        autocompletion=complete_name,
    ),
]
