"""A stream of manifests whose objects can be edited, while every unchanged document keeps its exact text."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import yaml

from agentscaler.files.limits import Budget, LimitError
from agentscaler.files.yaml_files import documents, dumped, objects_in, single_kind, split, syntax_error

Body = dict[str, Any]

_HEAD: Final = re.compile(r"(?:(?:---|\.\.\.)?[ \t]*(?:#[^\r\n]*)?(?:\r\n?|\n))*")
"""The marker and the comments above an object, such as the `# Source:` line of Helm."""


class InjectError(ValueError):
    """The manifests cannot be changed as requested. The message names the object and the fix."""


@dataclass(frozen=True, slots=True)
class _Document:
    text: str
    lines_before: int
    kind: str | None
    """None if only parsing can show it."""
    original: list[Any]
    values: list[Any]
    """An editable copy of `original`. Only concatenated JSON has more than one value."""

    def written(self, removed: Collection[int]) -> str:
        values = _without(self.values, removed)
        if values == self.original:
            return self.text
        if not values:
            return ""
        if self.text.lstrip().startswith("{") and '"kind"' in self.text:
            return "".join(json.dumps(each, indent=2, ensure_ascii=False) + "\n" for each in values)
        head = match[0] if (match := _HEAD.match(self.text)) else ""
        if not head and self.text.startswith("---"):  # the object starts on the marker's line
            head = "---\n"
        body = "---\n".join(map(dumped, values))
        return head + (body.replace("\n", "\r\n") if "\r\n" in self.text else body)


class Stream:
    """The documents of a YAML or JSON text.

    Args:
        text: The manifests.
        kinds: The kinds of interest. Other documents are not parsed, so they can never be rejected.

    Raises:
        InjectError: A document of interest is not valid YAML.
        LimitError: The manifests exceed a limit.
    """

    def __init__(self, text: str, kinds: Collection[str]) -> None:
        self._kinds = kinds
        self._documents: list[_Document] = []
        self._budget = Budget()
        self._removed: set[int] = set()
        """The `id` of each object, because two objects can be equal."""
        self._without_replicas: set[int] = set()
        line = 0
        for part in split(text):
            kind = single_kind(part)
            # A copy through JSON shares nothing, so an edit does not spread along YAML aliases.
            as_json = _as_json(part, line, self._budget) if _may_contain(part, kind, kinds) else "[]"
            self._documents.append(_Document(part, line, kind, json.loads(as_json), json.loads(as_json)))
            line += part.count("\n")

    def others(self, kinds: Collection[str]) -> list[Body]:
        """Return the objects of further kinds. They are only read, so one that cannot be parsed rejects nothing.

        Raises:
            LimitError: The manifests exceed a limit.
        """
        values: list[Any] = []
        for each in self._documents:
            if each.original:
                values += each.original
            elif _may_contain(each.text, each.kind, kinds):
                with suppress(InjectError):
                    values += json.loads(_as_json(each.text, each.lines_before, self._budget))
        return [each for each in objects_in(values) if each["kind"] in kinds]

    def objects(self) -> list[Body]:
        """Return the objects of the kinds of interest, including list items. Edit them in place."""
        return [each for document in self._documents for each in self._objects(document.values)]

    def remove(self, body: Body) -> None:
        """Leave one of `objects` out of the manifests."""
        self._removed.add(id(body))

    def remove_replicas(self, workload: Body) -> None:
        """Remove `replicas` from one of `objects`. That counts as a change even if the field is absent."""
        workload["spec"].pop("replicas", None)
        self._without_replicas.add(id(workload))

    def changes(self) -> Iterator[tuple[Body, Body | None]]:
        """Yield each edited object as it was and as it is. A removed object is None."""
        for document in self._documents:
            for before, after in zip(self._objects(document.original), self._objects(document.values), strict=True):
                if id(after) in self._removed:
                    yield before, None
                elif id(after) in self._without_replicas:
                    # With other values, the same chart may set the field. A stored patch must remove it then.
                    yield {**before, "spec": {"replicas": 1, **before["spec"]}}, after
                elif before != after:
                    yield before, after

    def text(self) -> str:
        """Return the manifests with the edits."""
        return "".join(each.written(self._removed) for each in self._documents)

    def _objects(self, values: list[Any]) -> list[Body]:
        return [each for each in objects_in(values) if each["kind"] in self._kinds]


def _may_contain(text: str, kind: str | None, kinds: Collection[str]) -> bool:
    """Return whether a document can contain an object of these kinds. A CRD that only defines one of them cannot."""
    if kind is not None:
        return kind in kinds
    return re.search(rf"kind[\"']?\s*:\s*[\"']?(?:{'|'.join(kinds)})(?:List)?\b", text) is not None


def _without(values: list[Any], removed: Collection[int]) -> list[Any]:
    """Return the values without the removed objects, which can also be items of a list."""
    kept: list[Any] = []
    for value in values:
        if isinstance(value, list):
            kept.append(_without(value, removed))
        elif isinstance(value, dict) and isinstance(value.get("items"), list):
            kept.append({**value, "items": _without(value["items"], removed)})
        elif id(value) not in removed:
            kept.append(value)
    return kept


def _as_json(text: str, lines_before: int, budget: Budget) -> str:
    try:
        return json.dumps(documents(text.removeprefix("..."), budget, is_typed=False))
    except yaml.YAMLError as error:
        raise InjectError(f"the input is not valid YAML: {syntax_error(error, text, lines_before)}") from error
    except LimitError as error:
        raise LimitError(f"the document at line {lines_before + 1}: {error}") from error
    except (TypeError, ValueError) as error:
        raise InjectError(
            f"the document at line {lines_before + 1} has a value that Kubernetes does not support ({error}): "
            "remove its YAML tag"
        ) from error
