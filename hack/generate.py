"""Write the generated reference pages and version literals.

`python -m hack.generate` writes them. With `--check`, it writes nothing and fails if a file is out of date.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from hack import version

ROOT: Final = Path(__file__).resolve().parents[1]


def files(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield each generated file below `root` with the text that it should have."""
    yield from version.files(root)


def update(root: Path, *, check: bool) -> list[Path]:
    """Return the files that are out of date, and rewrite them unless `check` is set."""
    stale = []
    for path, text in files(root):
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            stale.append(path.relative_to(root))
            if not check:
                path.write_text(text, encoding="utf-8")
    return stale


if __name__ == "__main__":
    only_check = "--check" in sys.argv[1:]
    if (outdated := update(ROOT, check=only_check)) and only_check:
        sys.exit("\n".join(f"{path} is out of date. Run `make generate`." for path in outdated))
