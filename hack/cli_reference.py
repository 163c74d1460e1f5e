"""Generate docs/reference/cli.md from the definitions of the commands."""

from __future__ import annotations

import inspect
import re
from argparse import SUPPRESS, ArgumentParser
from collections import Counter
from collections.abc import Iterator
from enum import Enum
from typing import Any, Final

from agentscaler_cli.commands import COMMANDS, load
from agentscaler_gate.flags import build_parser
from hack import cli_limits, markdown

_INTRODUCTION: Final = """\
The [Python package](../getting-started/install.md) installs the command `agentscaler`, which also works as
`kubectl agentscaler`. `--version` prints the version, and `--help` describes any command.
`--namespace`, `--context` and `--kubeconfig` can also precede the command."""


def generate() -> str:
    """Return the text of the page."""
    commands = {name: load(name) for name in sorted(COMMANDS)}
    # The gate parses its options with argparse, which needs less memory than typer.
    tables = {
        name: list(_argparse_rows(build_parser()) if name == "gate" else _typer_rows(command))
        for name, command in commands.items()
    }
    uses = Counter(row for rows in tables.values() for row in rows if row[0].startswith("`-"))
    shared = sorted(row for row, count in uses.items() if count > 1)
    blocks = [_INTRODUCTION, "## Shared options", _list(shared)]
    for name, command in commands.items():
        own = [row for row in tables[name] if row not in shared]
        flags = markdown.codes(row[0].split()[0].strip("`,") for row in tables[name] if row in shared)
        blocks += [
            f"## `agentscaler {name}`",
            markdown.paragraphs(inspect.cleandoc(command.help).partition("\f")[0]),
            _list(own),
            markdown.wrap(f"[Shared options](#shared-options): {flags}.") if flags else "",
            markdown.paragraphs(command.epilog or ""),
        ]
    return markdown.page("Command line", "the definitions of the commands", [*blocks, *cli_limits.blocks()])


def _list(rows: list[tuple[str, str]]) -> str:
    return markdown.bullets(f"{name}: {description}" for name, description in rows)


def _typer_rows(command: Any) -> Iterator[tuple[str, str]]:
    for each in command.params:
        if each.hidden:
            continue
        if each.param_type_name == "argument":
            name = f"`{_argument(each)}`"
        else:
            name = _option([*each.opts, *each.secondary_opts], "" if each.is_flag else _metavar(each))
        default = each.default.value if isinstance(each.default, Enum) else each.default
        kind = each.type_descriptor.annotation
        values = [member.value for member in kind] if isinstance(kind, type) and issubclass(kind, Enum) else []
        explained = set(values) <= {*_metavar(each).split("|"), *re.findall(r"([\w-]+)[:,]", each.help or "")}
        notes = (
            "" if explained else f"Values: {markdown.codes(values)}.",
            f"Default: `{default}`."
            if each.show_default and default is not False and default not in (None, "")
            else "",
            f"Environment variable: `{each.envvar}`." if each.envvar else "",
            "Required." if each.required else "",
        )
        yield name, " ".join(filter(None, (markdown.escape(each.help or ""), *notes)))


def _argument(parameter: Any) -> str:
    name = parameter.metavar or parameter.name.upper()
    return name if parameter.required else f"[{name}]"


def _metavar(option: Any) -> str:
    return option.metavar or ("NUMBER" if option.type_descriptor.annotation in {int, float} else "VALUE")


def _argparse_rows(parser: ArgumentParser) -> Iterator[tuple[str, str]]:
    for action in parser._actions:  # noqa: SLF001 (argparse has no public list of options)
        if action.dest != "help" and action.help != SUPPRESS:
            metavar = "" if action.nargs == 0 else str(action.metavar or "VALUE")
            yield _option(list(action.option_strings), metavar), markdown.escape((action.help or "") % vars(action))


def _option(names: list[str], metavar: str) -> str:
    return markdown.codes([f"{names[0]} {metavar}".strip(), *names[1:]])
