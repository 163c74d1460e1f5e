"""Images of agents that know nothing of Agentscaler, for the scenarios that put a gate in front of them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.harness import dotnet, tools
from e2e.kind.images import ROOT, VERSION
from e2e.kind.stages import stage

if TYPE_CHECKING:
    from pathlib import Path

    from e2e.kind.engine import Engine, Registry

PORTS = {
    "aiecs": 8000,
    "csharp": 8080,
    "gunicorn": 8000,
    "langgraph": 8000,
    "openai-go": 8080,
    "openai-node": 3000,
    "rust": 8080,
}
"""Where each of them listens. Its directory below ``e2e/agents`` has that name."""


def build(engine: Engine, registry: Registry, name: str) -> str:
    """The image of an agent; its name.

    Args:
        engine: Where to build.
        registry: What the image is built upon comes from there.
        name: One of ``PORTS``.
    """
    home = ROOT / "e2e/agents" / name
    dockerfile = home / "Dockerfile"
    registry.supply(dockerfile)
    with stage(f"build the {name} agent image"):
        image = f"agentscaler.dev/{name}-agent:{VERSION}"
        arguments = ("--network=host", "--file", dockerfile, "--tag", image)
        engine.docker("build", "--quiet", *arguments, _context(name, home))
    return image


def _context(name: str, home: Path) -> Path:
    """Its sources, or the directory of the program that was made of them here."""
    program = f"{name}-agent"
    if program in tools.FAMILY_OF:
        return tools.ensure(program)[program].parent
    return dotnet.ensure(program, home).parent if name == "csharp" else home
