"""The variables that a container takes from `envFrom`. Pure.

The operator has no permission to read Secrets. It can only refer to their keys.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from agentscaler.api.gate import Gate
from agentscaler.files.manifest_objects import Body, at
from agentscaler_gate.agent_proxy import copy_name

ConfigMaps = Mapping[str, Mapping[str, Any]]
"""The `data` of ConfigMaps, by their names."""
NO_CONFIG_MAPS: Final[ConfigMaps] = MappingProxyType({})
MAX_SOURCES: Final = 32
"""Each source costs a request or several variables, and a tenant chooses their number."""
_NAME: Final = re.compile(r"[a-z0-9][-.a-z0-9]{0,252}")
"""A name becomes part of an API path, so it must not lead to another object."""


@dataclass(frozen=True, slots=True)
class Inherited:
    """One variable from a ConfigMap."""

    name: str
    value: str
    config_map: str
    key: str

    @property
    def entry(self) -> Body:
        """The entry of `env` that gives another container the same variable, also after the ConfigMap has changed."""
        return _reference(self.name, "configMap", self.config_map, self.key)


def needed_config_maps(template: object, gate: Gate | None) -> list[str]:
    """Return the ConfigMaps on which the gate of a pod template depends. The template may be misshapen."""
    if gate is None or gate.providers is None:
        return []
    containers = _items(template, "spec", "containers")
    return list(dict.fromkeys(name for each in containers for name, _ in _sources(each)))[:MAX_SOURCES]


def unread_warning(needed: Collection[str], config_maps: ConfigMaps) -> str:
    """Return a warning about the needed ConfigMaps that a command has not seen, or an empty string."""
    names = ", ".join(each for each in needed if each not in config_maps)
    return names and (
        f"The command cannot see these ConfigMaps of envFrom: {names}. If one names a CA certificate, or sets "
        "HTTP_PROXY without exempting 127.0.0.1, repeat those variables in the agent container's env."
    )


def inherited(container: Body, config_maps: ConfigMaps, names: Collection[str]) -> dict[str, Inherited]:
    """Return those of the named variables that ConfigMaps set. A later source wins, and `env` hides all of them."""
    visible = _visible(container, names)
    found = {
        name: Inherited(name, str(config_maps[config_map][key] or ""), config_map, key)
        for config_map, prefix in _sources(container)
        for name in visible
        if name.startswith(prefix) and (key := name.removeprefix(prefix)) in config_maps.get(config_map, ())
    }
    return {name: each for name, each in found.items() if each.value}


def copies(container: Body, names: Collection[str]) -> list[Body]:
    """Return the entries of `env` that give another container each source's value of these variables, if it has one."""
    visible = _visible(container, names)
    return [
        _reference(copy_name(name, position), kind, source_name, key)
        for position, source in enumerate(_items(container, "envFrom")[:MAX_SOURCES])
        for kind in ("configMap", "secret")
        if (source_name := at(source, f"{kind}Ref", "name"))
        for name in visible
        if name.startswith(prefix := str(at(source, "prefix") or "")) and (key := name.removeprefix(prefix))
    ]


def _visible(container: Body, names: Collection[str]) -> list[str]:
    return sorted(set(names) - {each["name"] for each in container.get("env") or ()})


def _reference(name: str, kind: str, source: object, key: str) -> Body:
    return {"name": name, "valueFrom": {f"{kind}KeyRef": {"name": source, "key": key, "optional": True}}}


def _sources(container: object) -> Iterator[tuple[str, str]]:
    """Yield the name and the prefix of each ConfigMap in `envFrom`."""
    for source in _items(container, "envFrom"):
        if isinstance(name := at(source, "configMapRef", "name"), str) and _NAME.fullmatch(name):
            yield name, str(at(source, "prefix") or "")


def _items(body: object, *path: str) -> list[object]:
    return found if isinstance(found := at(body, *path), list) else []
