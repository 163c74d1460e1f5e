"""Checks the pages that people write: prose in lines that fit an editor, links and file names that lead somewhere.

`python docs/check.py` names each line that breaks a rule, and fails then. Tables and targets of links may be longer.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
PAGES: Final = ("*.md", "docs/**/*.md", "clients/*/README.md", "benchmarks/README.md")
"""The other pages of benchmarks/ are what programs have measured."""
WIDTH: Final = 120
SOURCES: Final = ROOT / "operator" / "agentscaler"
_LINK: Final = re.compile(r"\]\(([^)\s]+)\)")
_SOURCE: Final = re.compile(r"`([a-z_/0-9]+\.py)`")


def problems(page: Path) -> Iterator[str]:
    """What is wrong with a page, a sentence each."""
    for number, line in _prose(page):
        place = f"{page.relative_to(ROOT)}:{number}"
        if not line.startswith("|") and len(_LINK.sub("]", line)) > WIDTH:
            yield f"{place}: more than {WIDTH} characters: wrap the line"
        for target in _LINK.findall(line):
            if "://" not in target and not _leads(page, target):
                yield f"{place}: {target} leads nowhere: correct the link"
        for name in _SOURCE.findall(line):
            if not (ROOT / name).exists() and not any(SOURCES.rglob(name)):
                yield f"{place}: there is no {name}: name the file that has its subject"


def _prose(page: Path) -> Iterator[tuple[int, str]]:
    """The lines outside of code, with their numbers."""
    code = False
    for number, line in enumerate(page.read_text(encoding="utf-8").splitlines(), 1):
        if line.lstrip().startswith("```"):
            code = not code
        elif not code:
            yield number, line


def _leads(page: Path, target: str) -> bool:
    """Whether a link has a file, and that file the heading."""
    name, _, heading = target.partition("#")
    file = page.parent / name if name else page
    return file.exists() and (not heading or file.suffix != ".md" or heading in _anchors(file))


def _anchors(page: Path) -> set[str]:
    """Headings as GitHub names them in links."""
    headings = (line.lstrip("#").strip().lower() for _, line in _prose(page) if line.startswith("#"))
    return {re.sub(r"[^\w\- ]", "", heading).replace(" ", "-") for heading in headings}


if __name__ == "__main__":
    found = list(chain.from_iterable(problems(page) for pattern in PAGES for page in sorted(ROOT.glob(pattern))))
    sys.exit("\n".join(found) or 0)
