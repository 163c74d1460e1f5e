"""The manifest reader rejects what the API server or the operator would not accept."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from agentscaler.api.crd import API_VERSION, KIND
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.manifest import read_manifest
from tests.support.api.corpus import owned, tuned

VALID = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "writer"}, "spec": owned()}
MISSPELT_ZONE = {"start": "00:00", "end": "24:00", "timeZone": "Europe/Berlim", "min": 6}


def write(directory: Path, *documents: dict[str, Any]) -> Path:
    file = directory / "agent.yaml"
    file.write_text(yaml.safe_dump_all(documents))
    return file


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"tuning": {"replicas": {"min": 6}}}, "tuning: unknown top-level field: indent it under spec"),
        ({"apiVersion": "agentscaler.dev/v1"}, f"apiVersion: must be {API_VERSION}"),
        ({"metadata": "writer"}, "metadata: must be a mapping"),
        ({"metadata": {"name": 7}}, "metadata.name: must be a string"),
        ({"metadata": {"name": "a" * 47}}, "metadata.name must have at most 46 characters"),
        ({"metadata": {"name": "a.b"}}, "metadata.name must be a DNS label"),
        ({"spec": "text"}, "spec: Input should be a valid dictionary"),
        ({"spec": tuned(replicas={"schedules": [MISSPELT_ZONE]})}, "[0].timeZone: unknown time zone Europe/Berlim"),
        ({"spec": owned(gate={"line": ["openai"], "providers": ["openai"]})}, "spec.gate.line: providers and line"),
    ],
)
def test_invalid_manifest_names_the_file_and_the_field(tmp_path: Path, change: dict[str, Any], message: str) -> None:
    with pytest.raises(CliError) as error:
        read_manifest(write(tmp_path, VALID | change))
    assert error.value.exit_code == 2
    assert "agent.yaml" in str(error.value)
    assert message in str(error.value)


def test_exported_object_with_status_is_accepted(tmp_path: Path) -> None:
    exported = VALID | {"status": {"replicas": 3}}
    assert read_manifest(write(tmp_path, {"kind": "List", "items": [exported]})) == exported


def test_only_the_selected_object_is_validated(tmp_path: Path) -> None:
    file = write(tmp_path, VALID | {"metadata": "other"}, {"kind": "List", "items": 3}, VALID)
    assert read_manifest(file, "writer") == VALID
