"""`--help` groups the commands, and the options of the gate, by task."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest
from typer.testing import CliRunner

from agentscaler_cli.commands import COMMANDS, app, load


def test_every_command_is_listed_under_a_task() -> None:
    assert [each.name for each in app.registered_commands if not isinstance(each.rich_help_panel, str)] == []
    text = CliRunner().invoke(app, ["--help"]).stdout
    assert re.search(r"Inspect a service.*explain.*Move an existing.*inject.*Install and run.*crds", text, re.DOTALL)


@pytest.mark.parametrize("name", COMMANDS)
def test_the_list_has_the_first_line_of_each_commands_help(name: str) -> None:
    assert COMMANDS[name].summary == load(name).help.partition("\n\n")[0]


def test_a_mistyped_command_gets_a_suggestion() -> None:
    result = CliRunner().invoke(app, ["injekt"])
    assert result.exit_code == 2
    assert "'inject'" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "unneeded"),
    [("--help", "pydantic"), ("inject --help", "aiohttp"), ("adopt -f /dev/null", "aiohttp")],
)
def test_a_command_does_not_import_what_only_others_need(words: str, unneeded: str) -> None:
    command = [sys.executable, "-X", "importtime", "-m", "agentscaler", *words.split()]
    imported = re.findall(
        r"\| +(\S+)$", subprocess.run(command, capture_output=True, text=True, check=False).stderr, re.MULTILINE
    )
    assert "typer" in imported
    assert unneeded not in imported


def test_every_option_of_the_gate_is_listed_under_a_task() -> None:
    text = CliRunner().invoke(app, ["gate", "--help"]).stdout
    ungrouped, _, grouped = text.partition("Inbound proxy:")
    assert re.findall(r"--[a-z-]+", ungrouped) == ["--help"]
    assert re.search(r"--workers.*Egress proxy for.*--provider .*Sleep:.*--standby", grouped, re.DOTALL)


@pytest.mark.parametrize("command", [[], *([each.name] for each in app.registered_commands)], ids=" ".join)
def test_switches_show_no_value(command) -> None:
    text = CliRunner().invoke(app, [*command, "--help"]).stdout
    assert "--help" in text
    assert "bool" not in text.lower()
