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


def page(framework: str) -> str:
    """Return the part of a framework's page that is not generated."""
    return (ROOT / "docs/how-to/frameworks" / f"{framework}.md").read_text().partition("<!-- Start")[0]


def code_on_page(framework: str, language: str = r"\w+") -> str:
    """Return the code blocks of a framework's page, or those in one language."""
    return "".join(re.findall(f"```{language}\n(.*?)```", page(framework), re.DOTALL))
