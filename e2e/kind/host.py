"""Which Docker engine and which registry a cluster gets on this host.

Most hosts have both. Where one is missing, ``bare_host`` stands in for it; nothing else here knows of that package.
"""

from __future__ import annotations

import os
from contextlib import contextmanager
from typing import TYPE_CHECKING

import requests

from e2e.kind.bare_host.made_images import MadeImages
from e2e.kind.bare_host.own_engine import OwnEngine
from e2e.kind.engine import Engine, Registry
from e2e.kind.stages import say

if TYPE_CHECKING:
    from collections.abc import Iterator

REGISTRY = "https://registry-1.docker.io/v2/"
REGISTRY_SECONDS = 5.0


@contextmanager
def docker_engine() -> Iterator[Engine]:
    """The host's own engine where one answers, else one that is started here and ends with the context.

    ``AGENTSCALER_ENGINE`` = ``host`` or ``own`` decides instead.

    Raises:
        RuntimeError: There is none, and none can be started; the message says what is missing.
    """
    choice = os.environ.get("AGENTSCALER_ENGINE", "auto")
    if choice not in ("auto", "host", "own"):
        raise RuntimeError(f"AGENTSCALER_ENGINE must be auto, host or own, not {choice!r}")
    engine = Engine()
    if choice != "own" and engine.answers():
        say(f"engine: using the host's Docker engine ({os.environ.get('DOCKER_HOST') or 'default socket'})")
        yield engine
        return
    if choice == "host":
        raise RuntimeError("AGENTSCALER_ENGINE is host, but no Docker engine is reachable.")
    with OwnEngine() as own:
        yield own


def registry(engine: Engine) -> Registry:
    """Docker Hub where it can be reached, else images that are made here.

    ``AGENTSCALER_REGISTRY`` = ``yes`` or ``no`` decides instead.
    """
    choice = os.environ.get("AGENTSCALER_REGISTRY", "auto")
    answers = choice == "yes" if choice in ("yes", "no") else _hub_answers()
    say("images: pulling from the registry" if answers else "images: building locally, without a registry")
    return Registry() if answers else MadeImages(engine)


def _hub_answers() -> bool:
    try:
        answer = requests.get(REGISTRY, timeout=REGISTRY_SECONDS)
    except requests.RequestException:
        return False
    return answer.status_code in (200, 401)
