"""Images of agents without Agentscaler code, for the scenarios that run them with or without a gate."""

from __future__ import annotations

from typing import TYPE_CHECKING

from harness import dotnet, tools
from harness.kind.images import ROOT, VERSION
from harness.kind.stages import stage

if TYPE_CHECKING:
    from pathlib import Path

    from harness.kind.engine import Engine, Registry

PORTS = {
    "aiecs": 8000,
    "csharp": 8080,
    "flask": 8000,
    "gunicorn": 8000,
    "langgraph": 8000,
    "openai-go": 8080,
    "openai-node": 3000,
    "rust": 8080,
}
"""The port of each agent, by the name of its directory under ``e2e/agents``."""


def image(name: str) -> str:
    """Return the name of an agent's image."""
    return f"agentscaler.dev/{name}-agent:{VERSION}"


def build(engine: Engine, registry: Registry, name: str) -> str:
    """Build the image of an agent and return its name.

    Args:
        engine: The engine that builds it.
        registry: The source of the base image.
        name: A directory under ``e2e/agents``.
    """
    home = ROOT / "e2e/agents" / name
    dockerfile = home / "Dockerfile"
    registry.supply(dockerfile)
    with stage(f"build the {name} agent image"):
        arguments = ("--network=host", "--file", dockerfile, "--tag", image(name))
        engine.docker("build", "--quiet", *arguments, _context(name, home))
    return image(name)


def _context(name: str, home: Path) -> Path:
    """Return the build context: the agent's sources, or the directory of its compiled program."""
    program = "redis-exporter" if name == "redis" else f"{name}-agent"
    if program in tools.FAMILY_OF:
        return tools.ensure(program)[program].parent
    return dotnet.ensure_with_runtime(home) if name == "csharp" else home
