"""Write what this version stores, as the samples that every later version must open. Run it for each release.

The operator scales a service on a real API server. The samples are its AgentDeployment, its settings ConfigMap and a
decision record. One service uses only a part of each format, so two more files have a controller state and a settings
file with a value in every field.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from itertools import count
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

from agentscaler import __version__
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.stored.settings_file import Hints, text
from agentscaler.stored.stored_state import encode
from harness.cluster import ControlPlane
from tests.support.controller.stage import Stage

DIRECTORY: Final = Path(__file__).parents[1] / "tests/support/data/stored"
PASSES: Final = 18
"""A minute and a half under load, in which the operator adds pods and changes the other settings."""
TUNING: Final = {
    "replicas": {"min": 2, "max": 20},
    "workers": {"initial": 4},
    "cache": {"initial": "128Mi", "ttlSeconds": {"initial": 600}},
    "circuitBreaker": {"mode": "Auto"},
}
BUSY: Final = {
    SignalName.IN_FLIGHT: 8.0,
    SignalName.IN_FLIGHT_MAX: 4.0,
    SignalName.QUEUE_DEPTH: 9.0,
    SignalName.SERVICE_TIME: 10.0,
    SignalName.MEMORY_MAX_BYTES: 330.0 * 2**20,
    SignalName.MEMORY_MEAN_BYTES: 300.0 * 2**20,
}


def filled(kind: Any, numbers: Iterator[int], default: object = None) -> Any:
    """Return a value of a type in which no field has its default, and no two numbers are equal."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin in {Union, UnionType}:
        return filled(next(each for each in arguments if each is not NoneType), numbers, default)
    if origin is tuple:
        return tuple(filled(each, numbers) for each in arguments if each is not ...)
    if is_dataclass(kind) and isinstance(kind, type):
        types = get_type_hints(kind)
        return kind(**{each.name: filled(types[each.name], numbers, each.default) for each in fields(kind)})
    if issubclass(kind, Enum):
        return next(each for each in kind if each != default)
    number = next(numbers)
    return {bool: not default, int: number, float: number + 0.5, str: f"text-{number}"}[kind]


async def samples(cluster: ControlPlane) -> dict[str, Mapping[str, Any]]:
    """Scale a service out, and return what the operator has stored."""
    stage = Stage(cluster, "default")
    try:
        stage.apply(objectives={"latency": {"quantile": "0.95", "targetMilliseconds": 60_000}}, tuning=TUNING)
        await stage.settle()
        stage.agents.values |= BUSY
        for _ in range(PASSES):
            stage.report()
            await stage.tick()
        records = stage.records.of("default", "one")
        objects = {"agentdeployment": stage.object(), "configmap": stage.config_map()}
    finally:
        stage.close()
    for each in objects.values():
        del each["metadata"]["managedFields"]
    changes = [each for each in records if each["decision"]["settings"] != each["decision"]["current"]]
    return {**objects, "record": changes[-1], "state": encode(filled(ControllerState, count(101)))}


def write(cluster: ControlPlane, directory: Path) -> None:
    """Write the samples. Each key of an object gets a line, and the settings file stays as the operator writes it."""
    directory.mkdir(exist_ok=True)
    for name, sample in asyncio.run(samples(cluster)).items():
        lines = ",\n".join(f" {json.dumps(key)}: {json.dumps(value)}" for key, value in sample.items())
        (directory / f"{name}.json").write_text(f"{{\n{lines}\n}}\n")
    numbers = count(11)
    (directory / "tuning.json").write_text(text(filled(Settings, numbers), 7, filled(Hints, numbers)) + "\n")


def main() -> None:
    """Write the samples of this version."""
    with ControlPlane(pod_startup_seconds=0) as cluster:
        cluster.install_crds()
        write(cluster, DIRECTORY / __version__)


if __name__ == "__main__":
    main()
