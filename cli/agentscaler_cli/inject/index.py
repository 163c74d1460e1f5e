"""Narrows the objects of manifests to those that can concern one workload, so that no step has to scan them all.

The index may return too many objects, but never too few. Each step still applies its own, exact rule.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from agentscaler.files.manifest_objects import Body, at, name_of

_WORD: Final = re.compile(r"[\w-]+", re.ASCII)
"""The name of an object, or the first part of a name with dots, as in the host `web.shop:80`."""

_Label = tuple[str, str]


class Index:
    """Objects by their name, by the names that they mention, and by their selector.

    Args:
        objects: The objects. Results keep their order.
        named: The kinds that matter only if a workload names them, such as ConfigMaps.
        naming: The kinds that matter only if they name a workload or one of its Services, such as Ingresses.
            Services matter if they select the workload, and all remaining kinds always matter.
    """

    def __init__(self, objects: Sequence[Body], *, named: Collection[str] = (), naming: Collection[str] = ()) -> None:
        self.objects = objects
        self._always: list[int] = []
        self._by_name: defaultdict[str, list[int]] = defaultdict(list)
        self._by_mention: defaultdict[str, list[int]] = defaultdict(list)
        self._by_pod_label: defaultdict[_Label, list[int]] = defaultdict(list)
        self._by_selector: defaultdict[_Label, list[int]] = defaultdict(list)
        for place, body in enumerate(objects):
            for label in _pod_labels(body):
                self._by_pod_label[label].append(place)
        for place, body in enumerate(objects):
            if body["kind"] in named:
                self._by_name[_key(name_of(body))].append(place)
            elif body["kind"] in naming:
                for word in _words(body.get("spec")):
                    self._by_mention[word].append(place)
            else:
                self._add_selecting(place, body)

    def called(self, name: str) -> list[Body]:
        """Return the objects of the `named` kinds that can have this name."""
        return self._at(self._by_name[_key(name)])

    def naming(self, bodies: Iterable[Body]) -> list[Body]:
        """Return the objects that can name one of these, and those that always matter."""
        return self._at([*self._always, *self._mentioning(bodies)])

    def near(self, workload: Body) -> list[Body]:
        """Return the objects that can concern a workload, including the other pods of its Services and policies."""
        labels = [label for label in _pod_labels(workload) if self._by_selector[label]]
        selecting = [place for label in labels for place in self._by_selector[label]]
        return self._at(
            [
                *self._always,
                *selecting,
                *(place for label in labels for place in self._by_pod_label[label]),
                *(place for word in _words(workload.get("spec")) for place in self._by_name[word]),
                *self._mentioning([workload, *self._at(selecting)]),
            ]
        )

    def _add_selecting(self, place: int, body: Body) -> None:
        is_service = body["kind"] == "Service"
        selector = at(body, "spec", "selector")
        labels = _labels(selector if is_service else at(selector, "matchLabels"))
        if labels:  # A pod needs all labels of a selector, so the rarest one is enough to find it.
            self._by_selector[min(labels, key=lambda label: len(self._by_pod_label[label]))].append(place)
        if not is_service or (selector and not labels):
            self._always.append(place)

    def _mentioning(self, bodies: Iterable[Body]) -> list[int]:
        return [place for body in bodies for place in self._by_mention[_key(name_of(body))]]

    def _at(self, places: Iterable[int]) -> list[Body]:
        return [self.objects[place] for place in sorted(set(places))]


def _key(name: str) -> str:
    return min(_WORD.findall(name)[:1], default="")


def _words(value: Any) -> set[str]:
    return {"", *_WORD.findall(json.dumps(value, ensure_ascii=False, default=str))}


def _labels(mapping: Any) -> list[_Label]:
    pairs = mapping.items() if isinstance(mapping, dict) else ()
    return [(key, str(value)) for key, value in pairs if value is not None]


def _pod_labels(body: Body) -> list[_Label]:
    return _labels(at(body, "spec", "template", "metadata", "labels"))
