"""Read attribute docstrings, which Python discards at run time, from the source."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from types import ModuleType


@dataclass(frozen=True, slots=True)
class Assignment:
    """An assignment at the top level of a module or class."""

    names: tuple[str, ...]
    docstring: str
    """The string that follows the assignment. Empty if there is none."""
    comment: str
    """The comment on the line above the assignment. Empty if there is none."""


def assignments(owner: ModuleType | type) -> Iterator[Assignment]:
    """Yield the assignments of a module or class in source order."""
    source = inspect.getsource(owner)
    lines, body = source.splitlines(), ast.parse(source).body
    if isinstance(owner, type):
        assert isinstance(body[0], ast.ClassDef)
        body = body[0].body
    for node, following in pairwise((*body, None)):
        if isinstance(node, ast.Assign | ast.AnnAssign):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            names = tuple(each.id for each in ast.walk(target) if isinstance(each, ast.Name))
            above = lines[node.lineno - 2].strip()
            yield Assignment(names, _docstring(following), above.lstrip("# ") if above.startswith("#") else "")


def _docstring(node: ast.stmt | None) -> str:
    match node:
        case ast.Expr(value=ast.Constant(value=str(text))):
            return inspect.cleandoc(text)
    return ""
