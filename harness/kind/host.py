"""Selection of the Docker engine and the registry for this host.

Most hosts have both. If one is missing, ``bare_host`` replaces it. No other module imports that package.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

import requests

from harness.kind.bare_host.local_images import LocalImages
from harness.kind.bare_host.own_engine import OwnEngine
from harness.kind.engine import Engine, Registry
from harness.kind.stages import say

if TYPE_CHECKING:
    from collections.abc import Iterator

REGISTRY = "https://registry-1.docker.io/v2/"
REGISTRY_SECONDS = 5.0


@contextmanager
def docker_engine() -> Iterator[Engine]:
    """Use the host's engine if it is reachable. Otherwise start one for the duration of the context.

    Set ``AGENTSCALER_ENGINE`` to ``host`` or ``own`` to override the choice.

    Raises:
        RuntimeError: No engine is reachable and none can be started. The message says what is missing.
    """
    choice = os.environ.get("AGENTSCALER_ENGINE", "auto")
    if choice not in ("auto", "host", "own"):
        raise RuntimeError(f"AGENTSCALER_ENGINE must be auto, host or own, not {choice!r}")
    engine = Engine()
    problem = "AGENTSCALER_ENGINE is own." if choice == "own" else engine.problem()
    if problem is None:
        say(f"engine: using the host's Docker engine ({os.environ.get('DOCKER_HOST') or 'default socket'})")
        yield engine
        return
    if choice == "host":
        raise RuntimeError(f"AGENTSCALER_ENGINE is host, but no Docker engine is reachable. {problem}")
    with ExitStack() as stack:
        try:
            own = stack.enter_context(OwnEngine())
        except RuntimeError as error:
            raise RuntimeError(f"{problem}\n{error}") from error
        yield own


def registry(engine: Engine) -> Registry:
    """Use Docker Hub if it is reachable. Otherwise build the base images locally.

    Set ``AGENTSCALER_REGISTRY`` to ``yes`` or ``no`` to override the choice.
    """
    choice = os.environ.get("AGENTSCALER_REGISTRY", "auto")
    is_reachable = choice == "yes" if choice in ("yes", "no") else _registry_is_reachable()
    say("images: pulling from the registry" if is_reachable else "images: building locally, without a registry")
    return Registry() if is_reachable else LocalImages(engine)


def node_image(source: Registry) -> str:
    """Return the image that ``AGENTSCALER_NODE_IMAGE`` names, or else the pinned one, which may have to be built."""
    return os.environ.get("AGENTSCALER_NODE_IMAGE") or source.node_image()


def _registry_is_reachable() -> bool:
    try:
        response = requests.get(REGISTRY, timeout=REGISTRY_SECONDS)
    except requests.RequestException:
        return False
    return response.status_code in (200, 401)
