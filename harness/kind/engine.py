"""The Docker engine that runs a cluster's node, and the registry that it pulls from."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

NODE = "kindest/node:v1.36.1@sha256:3489c7674813ba5d8b1a9977baea8a6e553784dab7b84759d1014dbd78f7ebd5"
_SOCKET_ADVICE = (
    "To use Docker's socket, your user must be in the group `docker`. "
    "Run `sudo usermod --append --groups docker $USER`, and log in again."
)


class Engine:
    """A Docker engine, accessed through its command-line client.

    Attributes:
        environment: Variables that point ``docker`` and ``kind`` to the engine.
        owned: Whether only these clusters use the engine, so that the harness has to prune it.
        network_options: Options for ``docker network create``.
    """

    owned = False
    network_options: tuple[str, ...] = ()

    def __init__(self, environment: Mapping[str, str] | None = None) -> None:
        self.environment = dict(environment or {})

    def is_reachable(self) -> bool:
        """Return whether the engine is reachable."""
        return self.problem() is None

    def problem(self) -> str | None:
        """Return why the engine is not reachable, in Docker's own words and with advice. Return None if it is."""
        if shutil.which("docker") is None:
            return "The command docker was not found. Install Docker."
        result = self.docker("version", "--format", "{{.Server.Version}}", check=False)
        if result.returncode == 0:
            return None
        error = result.stderr.strip()
        advice = f"\n{_SOCKET_ADVICE}" if "permission denied" in error.lower() else ""
        return f"`docker version` failed: {error}{advice}"

    def docker(
        self,
        *args: str | Path,
        input: str | bytes | None = None,  # noqa: A002 - as in subprocess.run
        check: bool = True,
    ) -> subprocess.CompletedProcess[str]:
        """Run the Docker client.

        Raises:
            RuntimeError: It failed and ``check`` is set. The message ends with its output.
        """
        return run(["docker", *args], self.environment, input=input, check=check)

    def image_id(self, name: str) -> str | None:
        """Return the ID of an image, or None if the engine does not have it."""
        result = self.docker("image", "inspect", "--format", "{{.Id}}", name, check=False)
        return result.stdout.strip() if result.returncode == 0 else None

    def has_image(self, name: str) -> bool:
        """Return whether the engine has this image."""
        return self.image_id(name) is not None


class Registry:
    """A container registry, from which Docker pulls base images and kind pulls its node image.

    Attributes:
        kind_config: The configuration for ``kind create cluster``, or None for kind's default.
        can_pull: Whether the engine and the node can pull published images.
    """

    kind_config: Path | None = None
    can_pull = True

    def node_image(self) -> str:
        """Return the name of the node image."""
        return NODE

    def supply(self, *dockerfiles: Path) -> None:
        """Make the base images of these Dockerfiles available."""

    def connect(self, *nodes: str) -> None:
        """Let the pods of these nodes reach each other. The network plugin of the published image does so itself."""


def run(
    argv: list[str | Path],
    environment: Mapping[str, str],
    *,
    input: str | bytes | None = None,  # noqa: A002 - as in subprocess.run
    check: bool = True,
) -> subprocess.CompletedProcess[str]:
    """Run a program with additional variables. Raise RuntimeError with its output if it fails."""
    given = input.encode() if isinstance(input, str) else input
    done = subprocess.run(argv, input=given, capture_output=True, check=False, env={**os.environ, **environment})
    result = subprocess.CompletedProcess(
        done.args, done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")
    )
    if check and result.returncode != 0:
        output = "\n".join((result.stdout + result.stderr).splitlines()[-40:])
        raise RuntimeError(f"{' '.join(map(str, argv))} failed with code {result.returncode}:\n{output}")
    return result
