"""A reader who follows a page in one shell, in the root of the repository."""

from __future__ import annotations

import json
import os
import subprocess
import time
from typing import TYPE_CHECKING, Any

from e2e.tutorials.pages import ROOT, Command, File
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from pathlib import Path

COMMAND_SECONDS = 3600.0
"""Timeout of one command. The first `make kind-up` compiles several programs."""
PATIENCE_SECONDS = 600.0
"""How long the reader waits for a result that a page promises within a few minutes."""
LOOK_SECONDS = 10.0
"""Time between two looks at that result."""


class Reader:
    """Saves files and types commands. Variables that a command sets apply to all later commands."""

    def __init__(self) -> None:
        self._preamble = ["set -o errexit -o pipefail"]
        self._saved: set[Path] = set()

    def follow(self, steps: Iterable[File | Command], checks: Mapping[str, Callable[[], None]]) -> None:
        """Take each step. After a command that is a key of `checks`, call its check."""
        for step in steps:
            if isinstance(step, File):
                self._save(step)
                continue
            self.type(step.text)
            if step.text in checks:
                checks[step.text]()

    def type(self, command: str) -> str:
        """Run a command that must succeed. Print it and its output, and return its standard output."""
        print(f"\n[{time.strftime('%X')}] $ {command}", flush=True)
        output = self.output(command)
        print(output, end="", flush=True)
        if command.startswith(("source ", "export ")):
            self._preamble.append(command)
        return output

    def output(self, command: str) -> str:
        """Run a command that must succeed, and return its standard output."""
        # Only the page may select a cluster, so that no command can reach the developer's own.
        environment = {**os.environ, "KUBECONFIG": os.devnull}
        script = "\n".join([*self._preamble, command])
        done = subprocess.run(
            ["bash", "-c", script],
            cwd=ROOT,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        assert done.returncode == 0, f"`{command}` exited with code {done.returncode}:\n{done.stdout}"
        return done.stdout

    def json(self, command: str) -> Any:
        """Run a command that prints JSON, and return the value."""
        return json.loads(self.output(command))

    def wait(self, is_reached: Callable[[], bool], what: str) -> None:
        """Look every few seconds until a result is reached."""

        def look() -> bool:
            time.sleep(LOOK_SECONDS)
            return is_reached()

        wait_until(look, PATIENCE_SECONDS, what)

    def remove_files(self) -> None:
        """Remove the files that were saved."""
        for path in self._saved:
            path.unlink()

    def _save(self, file: File) -> None:
        path = ROOT / file.name
        assert path in self._saved or not path.exists(), f"The scenario would overwrite {path}. Move that file."
        path.write_text(file.text)
        self._saved.add(path)
