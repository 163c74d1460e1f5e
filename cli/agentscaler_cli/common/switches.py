"""Command classes whose help shows no value for a switch. Typer prints `<bool>`, which a switch does not take."""

from __future__ import annotations

from typing import Any, TypeVar

from typer.core import TyperCommand, TyperGroup, TyperOption

P = TypeVar("P")


class Command(TyperCommand):
    """One command."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the arguments and options, including `--help`."""
        return _without_switch_values(super().get_params(ctx))


class Group(TyperGroup):
    """The program, with its own options."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the options, including `--help`."""
        return _without_switch_values(super().get_params(ctx))


def _without_switch_values(params: list[P]) -> list[P]:
    for each in params:
        if isinstance(each, TyperOption) and each.is_flag:
            each.metavar = ""
    return params
