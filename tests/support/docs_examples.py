"""The YAML examples in the manual."""

from __future__ import annotations

import re
from textwrap import dedent

from tests.support import ROOT

DOCS = ROOT / "docs"


def examples() -> dict[str, str]:
    found = {}
    for page in sorted(DOCS.rglob("*.md")):
        text = page.read_text(encoding="utf-8")
        for block in re.finditer(r"^ *```yaml\n(.*?)^ *```", text, re.DOTALL | re.MULTILINE):
            line = text.count("\n", 0, block.start()) + 1
            found[f"{page.relative_to(DOCS)}:{line}"] = dedent(block[1])
    return found


EXAMPLES = examples()
