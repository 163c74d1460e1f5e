"""Adds to a draft what only the workload itself shows: its labels, and a volume that limits its replicas."""

from __future__ import annotations

import re
from typing import Final

from agentscaler.files.manifest_objects import at
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.terminal.notes import Note
from agentscaler_cli.workload.model import Workload

_OF_TOOLS: Final = re.compile(
    r"(.*\.)?(argoproj\.io|fluxcd\.io|helm\.sh|k14s\.io|keda\.sh|agentscaler\.dev)/.*|applyset\.kubernetes\.io/.*"
    r"|app\.kubernetes\.io/(instance|managed-by|version)|chart|heritage|release"
)
"""A tool that finds its own label on an object that it has not deployed would prune it. A version would go stale."""


def add_workload_facts(draft: Draft, workload: Workload) -> None:
    """Copy the workload's labels, and keep a workload whose pods share a volume from growing."""
    labels = at(workload.body, "metadata", "labels")
    pairs = labels.items() if isinstance(labels, dict) else ()
    if own := {key: str(value) for key, value in pairs if not _OF_TOOLS.fullmatch(str(key))}:
        draft.metadata["labels"] = own
    if (claim := workload.shared_claim) is None:
        return
    minimum = min(draft.replicas["min"], 1) if claim.is_for_one_pod else draft.replicas["min"]
    maximum = 1 if claim.is_for_one_pod else max(1, workload.replicas, minimum)
    draft.carry_bound("The volume", "min", minimum)
    draft.carry_bound("The volume", "max", maximum)
    if any(each["min"] > maximum for each in draft.replicas.get("schedules", ())):  # A schedule overrides the bounds.
        capped = [each | {"min": min(each["min"], maximum)} for each in draft.replicas["schedules"]]
        draft.carry("The volume", "tuning.replicas.schedules", capped)
    draft.warnings.append(
        Note(f"Warning: {claim.problem} So max is {maximum}. To allow more, first move that state out of the pods.")
    )
