"""The recommended pod size, as `agentscaler explain` and `agentscaler status NAME` show it."""

from __future__ import annotations

from typing import Any

from pydantic import ValidationError
from rich.console import RenderableType
from rich.text import Text

from agentscaler.api.quantity import format_size
from agentscaler.core.explanation.pod_size import PodSize, Resources, recommend_size
from agentscaler.core.model.wording import counted
from agentscaler.stored.decision_records import from_json
from agentscaler_cli.terminal.formatting import DASH, console, plain_table

TITLE = "Recommended size of the agent container"


def size_of(record: dict[str, Any] | None) -> PodSize | None:
    """Return the recommendation for a decision record, or None if there is none that this version can read."""
    if record is None:
        return None
    try:
        parsed = from_json(record)
    except ValidationError:
        return None
    return recommend_size(parsed.policy, parsed.target, parsed.decision.state)


def size_lines(size: PodSize) -> list[RenderableType]:
    """Render the current and the recommended resources, followed by the evidence."""
    evidence: list[RenderableType] = [Text(each) for each in size.evidence]
    if size.recommended == Resources():
        return evidence
    shown = plain_table(
        "RESOURCE", "CURRENT", "RECOMMENDED", f"SAVING WITH {counted(size.replicas, 'replica').upper()}"
    )
    current, recommended, saving = _quantities(size.current), _quantities(size.recommended), _saving(size)
    for key, label in (
        ("cpuRequest", "CPU request"),
        ("memoryRequest", "Memory request"),
        ("memoryLimit", "Memory limit"),
    ):
        saved = saving.get(key) or DASH
        saved = f"needs {saved[1:]} more" if saved != DASH and saved.startswith("-") else saved
        shown.add_row(label, current[key] or "not set", recommended[key] or DASH, saved)
    return [shown, *evidence]


def print_size(size: PodSize | None, problem: str) -> None:
    """Print the recommendation, or the problem that kept it from being read."""
    screen = console()
    screen.print(Text(f"\n{TITLE}", style="bold"))
    missing = Text(f"Not available: {problem or 'the operator has no decision record that this version can read'}.")
    for line in size_lines(size) if size is not None else [missing]:
        screen.print(line)


def size_json(size: PodSize) -> dict[str, Any]:
    """Return the recommendation for JSON output, in Kubernetes quantities."""
    return {
        "current": _quantities(size.current),
        "recommended": _quantities(size.recommended),
        "saving": _saving(size),
        "evidence": list(size.evidence),
    }


def _quantities(resources: Resources) -> dict[str, str | None]:
    return {
        "cpuRequest": _cores(resources.cpu_request_cores),
        "memoryRequest": _bytes(resources.memory_request_bytes),
        "memoryLimit": _bytes(resources.memory_limit_bytes),
    }


def _saving(size: PodSize) -> dict[str, str | None]:
    saved = size.saved_bytes
    # The difference of a decimal and a binary quantity would be shown in bytes.
    memory = None if saved is None else round(saved / 2**20) * 2**20
    return {"cpuRequest": _cores(size.saved_cores), "memoryRequest": _bytes(memory)}


def _cores(cores: float | None) -> str | None:
    return None if cores is None else f"{round(1000 * cores)}m"


def _bytes(size: int | None) -> str | None:
    return None if size is None else f"{'-' if size < 0 else ''}{format_size(abs(size))}"
