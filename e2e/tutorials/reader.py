"""A reader who follows a page in one shell, in the root of the repository."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from e2e.tutorials.pages import ROOT, Command, File
from harness.load_generator import Record
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from pathlib import Path

COMMAND_SECONDS = 3600.0
"""Timeout of one command. The first `make kind-up` compiles several programs."""
PATIENCE_SECONDS = 600.0
"""How long the reader waits for a result that a page promises within a few minutes."""
LOOK_SECONDS = 10.0
"""Time between two looks at that result."""
_WRITTEN_FILE = re.compile(r" > (\S+\.yaml)$")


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
            for name in _WRITTEN_FILE.findall(step.text):
                self._save(File(name, ""))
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
        done = self.attempt(command)
        assert done.returncode == 0, f"`{command}` exited with code {done.returncode}:\n{done.stdout}"
        return done.stdout

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        """Run a command that may fail."""
        return subprocess.run(**self._shell(command), stdout=subprocess.PIPE, timeout=COMMAND_SECONDS, check=False)

    @contextmanager
    def in_background(self, command: str, file: Path) -> Iterator[None]:
        """Run one program for the whole context, with its standard output in a file."""
        with file.open("w") as output, subprocess.Popen(**self._shell(f"exec {command}"), stdout=output) as process:
            try:
                yield
                assert process.poll() is None, f"`{command}` ended early."
            finally:
                process.terminate()

    def json(self, command: str) -> Any:
        """Run a command that prints JSON, and return the value."""
        return json.loads(self.output(command))

    def runs(self, clients: str) -> list[Record]:
        """Return the finished runs of the oldest pod of a Deployment of clients."""
        pods = self.json(f"kubectl get pods --selector app={clients} --sort-by .metadata.creationTimestamp -o json")
        url = f"/api/v1/namespaces/default/pods/{pods['items'][0]['metadata']['name']}:8080/proxy/records"
        return [Record(*each) for each in self.json(f"kubectl get --raw {url}")]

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

    def _shell(self, command: str) -> dict[str, Any]:
        # Only the page may select a cluster, so that no command can reach the developer's own.
        environment = {**os.environ, "KUBECONFIG": os.devnull}
        arguments = ["bash", "-c", "\n".join([*self._preamble, command])]
        return {"args": arguments, "cwd": ROOT, "env": environment, "stdin": subprocess.DEVNULL, "text": True}

    def _save(self, file: File) -> None:
        path = ROOT / file.name
        assert path in self._saved or not path.exists(), f"The scenario would overwrite {path}. Move that file."
        path.write_text(file.text)
        self._saved.add(path)
