"""`agentscaler inject` as a filter."""

from typing import Any

from typer.testing import CliRunner, Result

from agentscaler.files.yaml_files import documents, objects_in
from agentscaler_cli.commands import app

WEB = ("--deployment=web",)


def run(text: str, *args: str) -> Result:
    return CliRunner().invoke(app, ["inject", *args], input=text, env={"KUBECONFIG": "/nonexistent"})


def injected(text: str, *args: str) -> dict[str, Any]:
    result = run(text, *(args or WEB))
    assert result.exit_code == 0, result.stderr
    return {each["kind"]: each for each in objects_in(documents(result.stdout))}
