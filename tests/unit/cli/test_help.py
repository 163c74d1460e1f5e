"""`--help` groups the commands, and the options of the gate, by task."""

from __future__ import annotations

import re

import pytest
from typer.testing import CliRunner

from agentscaler_cli.commands import app


def test_every_command_is_listed_under_a_task() -> None:
    assert [each.name for each in app.registered_commands if not isinstance(each.rich_help_panel, str)] == []
    text = CliRunner().invoke(app, ["--help"]).stdout
    assert re.search(r"Inspect a service.*explain.*Move an existing.*inject.*Install and run.*crds", text, re.DOTALL)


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
