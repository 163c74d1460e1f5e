"""All framework presets, by their name in `spec.framework`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from agentscaler.frameworks import (
    agentflow,
    agentgraph,
    aiagentsharp,
    aiecs,
    generic,
    genericagents,
    langgraph,
    opentelemetry,
)
from agentscaler.frameworks.preset import Preset

_MODULES: Final = (generic, langgraph, opentelemetry, aiecs, agentflow, agentgraph, genericagents, aiagentsharp)

PRESETS: Final[Mapping[str, Preset]] = {module.PRESET.name: module.PRESET for module in _MODULES}
