"""Options and error handling that several commands share."""

from __future__ import annotations

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from enum import StrEnum
from typing import Annotated, Any, TypeVar

import typer

from agentscaler.files.yaml_files import dumped


class Output(StrEnum):
    """Machine-readable output formats."""

    JSON = "json"
    YAML = "yaml"

    def text(self, value: Any) -> str:
        """Return a value in this format, with a final line break."""
        text = json.dumps(value, indent=2)
        # The detour turns enumerations and tuples into plain values.
        return f"{text}\n" if self is Output.JSON else dumped(json.loads(text))


class TableOutput(StrEnum):
    """The output formats of a command whose table has further columns."""

    JSON = "json"
    YAML = "yaml"
    WIDE = "wide"


def machine_readable(output: TableOutput | None) -> Output | None:
    """Return the machine-readable format, or None for a table."""
    return None if output is None or output is TableOutput.WIDE else Output(output.value)


Kubeconfig = Annotated[
    str | None,
    typer.Option(
        "--kubeconfig",
        metavar="FILE",
        help="Kubeconfig file. Default: in-cluster credentials, then KUBECONFIG, then ~/.kube/config.",
    ),
]
Context = Annotated[
    str | None,
    typer.Option("--context", metavar="NAME", help="Context of the kubeconfig. Default: the current context."),
]
AllNamespaces = Annotated[bool, typer.Option("--all-namespaces", "-A", help="Select objects in all namespaces.")]
Selector = Annotated[
    str | None, typer.Option("--selector", "-l", metavar="LABELS", help="Select objects by label, such as team=search.")
]
Namespace = Annotated[
    str | None,
    typer.Option(
        "--namespace", "-n", help="Namespace. Default: the namespace of the current context.", show_default=False
    ),
]
OutputForm = Annotated[Output | None, typer.Option("--output", "-o", help="Machine-readable output format.")]
TableOutputForm = Annotated[
    TableOutput | None, typer.Option("--output", "-o", help="Machine-readable output format, or a wider table.")
]
OperatorUrl = Annotated[
    str | None,
    typer.Option(
        envvar="AGENTSCALER_URL", help="URL of the operator. Use it if the operator's Service is not reachable."
    ),
]
OperatorService = Annotated[
    str,
    typer.Option(
        envvar="AGENTSCALER_SERVICE", metavar="NAMESPACE/NAME:PORT", help="Service through which to reach the operator."
    ),
]
SERVICE = "agentscaler-system/agentscaler:8080"


T = TypeVar("T")
SILENT_SECONDS = 1.5
"""How long a command waits for the operator before it prints what it already knows."""
NOT_YET = "the operator has not answered yet"


def answered(ask: Callable[[], T], meanwhile: Callable[[], None] | None) -> tuple[T, bool]:
    """Call `ask`, and call `meanwhile` if that is slow. Return the result and whether `meanwhile` was called."""
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(ask)
        shown = meanwhile is not None and bool(wait([asked], SILENT_SECONDS).not_done)
        if shown and meanwhile is not None:
            meanwhile()
        return asked.result(), shown
