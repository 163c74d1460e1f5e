"""Reads what a page tells its reader to do: the files to save and the commands to type."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]
README = "README.md"
FIRST_TUTORIAL = "docs/getting-started/existing-service.md"
GATE_TUTORIAL = "docs/getting-started/add-the-gate.md"
MIGRATION = "docs/how-to/migrate-from-hpa-or-keda.md"

STATUS = "agentscaler status support"
"""After this command of the first tutorial, the scenario waits for the objective to be met."""
HISTORY = "agentscaler history support"
"""After this command of the gate's tutorial, the scenario waits for all four settings to change."""
EXPLAIN = "agentscaler explain support"
"""After this command of the gate's tutorial, the scenario looks for the measured capacity."""
KIND_DOWN = "make kind-down"
"""The last command of the gate's tutorial. The scenario runs the README's steps before it."""
ADOPT = "agentscaler adopt support > support-agd.yaml"
"""Before this command of a tutorial, the scenario waits until Prometheus has the service's metrics."""
FIRST_COMPARE = "agentscaler compare support --since 1m"
"""Before this command of the first tutorial, the scenario waits until the dry run has been recorded."""
COMPARE = "agentscaler compare support --since 3m"
"""Before this command of the migration, the scenario waits until the dry run has been recorded."""
SWITCH = "sed -i '/^ *replicas:/,/mode:/ s/Recommend/Auto/' support-agd.yaml"
"""The first command of the migration's switch."""
NEW_VERSION = "sed -i 's/tag: v1/tag: v2/' support-values.yaml"
"""The first command of the migration's release. Until then, no pod may be replaced."""
WAY_BACK = "agentscaler handover support --undo"
"""The first command of the migration's way back."""

_BLOCK = re.compile(r"^```(\w+)\n(.*?)^```", re.DOTALL | re.MULTILINE)
_FILE_NAME = re.compile(r"# ([\w-]+\.yaml)\n")
_COMMAND = re.compile(r"^\$ ((?:.*\\\n)*.*)", re.MULTILINE)


@dataclass(frozen=True)
class File:
    """A YAML block whose first line is a comment with the name of a file."""

    name: str
    text: str


@dataclass(frozen=True)
class Command:
    """A line of a console block that starts with a prompt, and its continuation lines."""

    text: str


def steps(page: str) -> list[File | Command]:
    """Return the files and the commands of a page, in order."""
    return list(_steps((ROOT / page).read_text()))


def commands(page: str) -> list[str]:
    """Return the commands of a page."""
    return [step.text for step in steps(page) if isinstance(step, Command)]


def helm_steps() -> list[str]:
    """Return the README's Helm commands, which have the placeholders REGISTRY and PROMETHEUS_URL."""
    return [command for command in commands(README) if command.startswith("helm ")]


def _steps(text: str) -> Iterator[File | Command]:
    for language, block in _BLOCK.findall(text):
        if language == "console":
            yield from map(Command, _COMMAND.findall(block))
        elif language == "yaml" and (name := _FILE_NAME.match(block)):
            yield File(name[1], block)
