"""docs/concepts/scaling.md has every constant of the core, as it is."""

from __future__ import annotations

import ast
import re
from importlib import import_module
from pathlib import Path

from agentscaler import core

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "concepts/scaling.md").read_text()


def constants() -> dict[str, float]:
    """The numbers that a file of the core names, by file and name."""
    found = {}
    for file in Path(core.__file__).parent.glob("[!_]*.py"):
        module = import_module(f"agentscaler.core.{file.stem}")
        assigned = (node.targets[0] for node in ast.parse(file.read_text()).body if isinstance(node, ast.Assign))
        for name in (each.id for target in assigned for each in ast.walk(target) if isinstance(each, ast.Name)):
            if type(value := getattr(module, name)) in {int, float}:
                found[f"{file.stem}.{name}"] = float(value)
    return found


def test_every_constant_stands_on_the_page_with_the_value_of_the_code() -> None:
    told: dict[str, float] = {}
    for names, values in re.findall(r"^\| (`\w+\.[A-Z_]+`.*?) \| ([\d., ]+) \|", PAGE, re.MULTILINE):
        module, _, first = names.replace("`", "").partition(".")
        pairs = zip(first.split(", "), values.split(", "), strict=True)
        told |= {f"{module}.{name}": float(value) for name, value in pairs}
    assert told == constants()
