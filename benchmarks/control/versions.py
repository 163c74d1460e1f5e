"""Run other checkouts of the project on the same draws, to see whether a change improved the core."""

from __future__ import annotations

import sys
from argparse import ArgumentTypeError
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Version:
    """A checkout and its label in tables. It uses its own simulator, which must model the same service."""

    label: str
    folder: Path

    @classmethod
    def parse(cls, text: str) -> Version:
        """Parse `LABEL=FOLDER`."""
        label, _, folder = text.partition("=")
        if not (label and folder and (Path(folder) / "benchmarks" / "control").is_dir()):
            raise ArgumentTypeError(f"{text!r} is not LABEL=FOLDER, where FOLDER is a checkout of this project")
        return cls(label, Path(folder).resolve())

    @contextmanager
    def in_new_processes(self) -> Iterator[None]:
        """Make processes that are spawned inside the block import this version."""
        before = sys.path[:]
        sys.path[:0] = [str(self.folder / each) for each in ("operator", "gate", "cli", ".")]
        try:
            yield
        finally:
            sys.path[:] = before
