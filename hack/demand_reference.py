"""Generate the sections of docs/reference/demand-templates.md from the built-in templates."""

from __future__ import annotations

import re
from collections.abc import Iterator

from agentscaler.catalog.demand import BUILT_IN
from agentscaler.signals.client.placeholders import parse
from hack import markdown


def generate() -> Iterator[str]:
    """Yield the generated blocks of the page."""
    for name, template in BUILT_IN.items():
        used = dict.fromkeys(part.parameter for part in parse(template.promql) if part.parameter)
        defaults = {parameter: f" (default {_shown(value)})" for parameter, value in template.defaults.items()}
        parameters = ", ".join(f"`{parameter}`{defaults.get(parameter, '')}" for parameter in used)
        metrics = markdown.codes(dict.fromkeys(re.findall(r"(\w+)\{EXPORTER", template.promql)))
        yield f"## {name}"
        yield markdown.wrap(template.about)
        yield markdown.wrap(f"Parameters: {parameters or 'none'}. Metrics: {metrics}.")


def _shown(value: str) -> str:
    return f"`{value}`" if value else "empty"
