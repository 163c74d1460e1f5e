"""The command classes. Their help shows no value for a switch: Typer prints `<bool>`, which a switch does not take."""

from __future__ import annotations

from typing import Any, Final, TypeVar

from typer.core import TyperCommand, TyperGroup, TyperOption

P = TypeVar("P")


class Command(TyperCommand):
    """One command."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the arguments and options, including `--help`."""
        return _without_switch_values(super().get_params(ctx))


class TakesSeveralValues(Command):
    """Lets `--trace` and `--policy` take several values each: `--trace one.csv two.csv`."""

    options: Final = frozenset({"--trace", "--policy"})

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Repeat the option before each of its values, as the parser expects."""
        spread: list[str] = []
        option: str | None = None
        for arg in args:
            if arg.startswith("-") and arg != "-":
                option = arg if arg in self.options else None
            elif option is not None and spread[-1] != option:
                spread.append(option)
            spread.append(arg)
        return super().parse_args(ctx, spread)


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
