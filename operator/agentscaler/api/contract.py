"""The schema of `tuning.json` and its table in `docs/reference/agent-contract.md`."""

from __future__ import annotations

import json
import re
import sys
from typing import Any, Final

from agentscaler.api.crd import repository, write
from agentscaler.api.knob_values import KNOB_VALUES, SECTIONS

_GENERATION: Final = (
    "Required. Grows with each change that the operator writes. The agent reports the one that it applied."
)
_GENERATIONS: Final = (1, 2**53 - 1)
_HEAD: Final = "| key | unit | bounds | meaning |\n|---|---|---|---|\n"


def schema() -> dict[str, Any]:
    """What the operator's files keep, and what the client libraries of all languages are tested against."""
    closed = {"type": "object", "additionalProperties": False}
    sections = {
        section: {**closed, "properties": {value.key: _number(value.meaning, value.bounds) for value in values}}
        for section, values in SECTIONS.items()
    }
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": "https://agentscaler.dev/schemas/tuning.schema.json",
        "title": "tuning.json",
        "description": "Settings that Agentscaler delivers to an agent. An absent key means the agent's own default. "
        "The schema binds the writer; a reader ignores unknown keys (see contract.md).",
        **closed,
        "required": ["generation"],
        "properties": {"generation": _number(_GENERATION, _GENERATIONS), **sections},
    }


def _number(meaning: str, bounds: tuple[int, int]) -> dict[str, Any]:
    return {"description": meaning, "type": "integer", "minimum": bounds[0], "maximum": bounds[1]}


def with_table(page: str) -> str:
    """The page with the keys of now in the place of those that it has."""
    rows = [("generation", "count", _GENERATIONS, _GENERATION)]
    rows += [(f"{value.section}.{value.key}", value.unit, value.bounds, value.meaning) for value in KNOB_VALUES]
    lines = (f"| `{key}` | {unit} | {low:,} … {high:,} | {meaning} |\n" for key, unit, (low, high), meaning in rows)
    before, rest = page.split(_HEAD)
    return before + _HEAD + "".join(lines) + re.sub(r"\A(\|.*\n)*", "", rest)


def main() -> int:
    """Write or check both."""
    docs, check = repository() / "docs", "--check" in sys.argv[1:]
    page = with_table((docs / "reference/agent-contract.md").read_text(encoding="utf-8"))
    texts = {"tuning.schema.json": json.dumps(schema(), indent=2) + "\n", "reference/agent-contract.md": page}
    return max(write(docs / name, text, check=check) for name, text in texts.items())


if __name__ == "__main__":
    sys.exit(main())
