"""Copy the version in pyproject.toml to every file that needs it as a literal."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_IMAGE_TAG: Final = r"(?:agentscaler\.dev/[\w-]+|REGISTRY/agentscaler):"
_PREFIXES: Final = {
    "operator/agentscaler/__init__.py": r'^__version__ = "',
    "clients/python/pyproject.toml": r'^version = "',
    "charts/agentscaler/Chart.yaml": r"^(?:version|appVersion): ",
    "Dockerfile": r"^ARG VERSION=",
    "e2e/agents/*/Dockerfile": rf"^ARG VERSION=|{_IMAGE_TAG}",
    "examples/**/*.yaml": _IMAGE_TAG,
    "README.md": _IMAGE_TAG,
    "docs/getting-started/*.md": _IMAGE_TAG,
}
"""For each file pattern, the text that precedes a version."""


def files(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield each file that holds the version, with its up-to-date text."""
    version = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
    for pattern, prefix in _PREFIXES.items():
        literal = re.compile(rf"({prefix})\d+\.\d+\.\d+(?:-[\w.]+)?", re.MULTILINE)
        for path in sorted(root.glob(pattern)):
            yield path, literal.sub(rf"\g<1>{version}", path.read_text(encoding="utf-8"))
