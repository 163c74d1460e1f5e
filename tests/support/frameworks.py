"""The examples and pages of the five agent frameworks that have a performance guide."""

from __future__ import annotations

import re
from typing import Any

import yaml

from tests.support import ROOT

GUIDED = ("agentflow", "agentgraph", "aiagentsharp", "aiecs", "genericagents")


def manifests(framework: str) -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((ROOT / "examples" / f"{framework}.yaml").read_text()))


def example(framework: str, kind: str) -> dict[str, Any]:
    (found,) = (each for each in manifests(framework) if each["kind"] == kind)
    return found


def program(framework: str) -> str:
    """Return the sample program to which a framework's page links, or "" if it has none."""
    return "".join(each.read_text() for each in (ROOT / "examples/programs").glob(f"{framework}*.*"))


def page(framework: str) -> str:
    """Return the part of a framework's page that is not generated, followed by its sample program."""
    text = (ROOT / "docs/how-to/frameworks" / f"{framework}.md").read_text()
    return re.sub(r"(?s)<!-- Start.*?<!-- End.*?-->", "", text) + program(framework)
