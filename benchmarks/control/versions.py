"""Other checkouts of the project beside this one: whether a change of the core has made it better."""

from __future__ import annotations

import os
import sys
from argparse import ArgumentTypeError
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from agentscaler.simulate import suite


@dataclass(frozen=True, slots=True)
class Version:
    """A checkout, and what tables call it. It plays with its own simulator, which has to model the same service."""

    label: str
    folder: Path

    @classmethod
    def parse(cls, text: str) -> Version:
        """From `LABEL=FOLDER`."""
        label, _, folder = text.partition("=")
        if not (label and folder and (Path(folder) / "benchmarks" / "control").is_dir()):
            raise ArgumentTypeError(f"{text!r}: write LABEL=FOLDER, with a checkout as `git worktree add` makes it")
        return cls(label, Path(folder).resolve())

    @contextmanager
    def in_new_processes(self) -> Iterator[None]:
        """Processes that are spawned inside the block import this version, and read our traces."""
        if (traces := suite.folder()) is not None:
            os.environ["AGENTSCALER_TRACES"] = str(traces)
        before = sys.path[:]
        sys.path[:0] = [str(self.folder / "operator"), str(self.folder)]
        try:
            yield
        finally:
            sys.path[:] = before
