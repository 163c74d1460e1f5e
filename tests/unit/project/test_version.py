"""One version everywhere: the distribution, the command line and the images that manifests name."""

from __future__ import annotations

import hashlib
import re
import shutil
import tomllib
from pathlib import Path

import pytest
from typer.testing import CliRunner

from agentscaler_cli.commands import app
from tests.support import ROOT

VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]

RELEASED = {"0.9.0": "c05811a6af42ee1b"}
"""The last release and its `fingerprint`. Replace the entry with each release."""
INTERFACE = (
    "crds/agentdeployments.agentscaler.dev.yaml",
    "charts/agentscaler/values.schema.json",
    "charts/agentscaler/templates/_config.tpl",
)
"""What the chart and the image must agree on. Nodes cache an image by its tag, which is the version."""


def fingerprint(root: Path) -> str:
    text = "".join((root / name).read_text(encoding="utf-8") for name in INTERFACE)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def test_the_command_line_prints_the_version_of_the_distribution() -> None:
    result = CliRunner().invoke(app, ["--version"])
    assert (result.exit_code, result.stdout) == (0, f"agentscaler {VERSION}\n")


def test_the_images_are_labelled_with_the_version_of_the_distribution() -> None:
    for name in ("Dockerfile", "e2e/agents/reference/Dockerfile"):
        assert f"ARG VERSION={VERSION}\n" in (ROOT / name).read_text(), name


def test_examples_name_the_agents_of_this_version() -> None:
    images = {
        line.split("image:")[1].partition("#")[0].strip()
        for example in (ROOT / "examples").glob("*.yaml")
        for line in example.read_text().splitlines()
        if "image:" in line
    }
    ours = {image for image in images if image.startswith("agentscaler.dev/")}
    assert ours
    assert {image.rpartition(":")[2] for image in ours} == {VERSION}


def test_a_released_version_keeps_its_configuration_and_crd() -> None:
    assert RELEASED.get(VERSION) in {None, fingerprint(ROOT)}, (
        f"Version {VERSION} is released, but one of {INTERFACE} has changed. An upgrade would start a cached image "
        "with a configuration that it rejects. Raise the version in pyproject.toml, and run `make generate`."
    )


def test_the_last_release_in_the_changelog_has_a_fingerprint() -> None:
    last = re.findall(r"(?m)^## \[(\d[^]]*)\]", (ROOT / "CHANGELOG.md").read_text())[0]
    assert last in RELEASED, f'To release this tree, set RELEASED to `{{"{VERSION}": "{fingerprint(ROOT)}"}}`.'


@pytest.mark.parametrize("changed", INTERFACE)
def test_the_fingerprint_follows_each_file(tmp_path: Path, changed: str) -> None:
    for name in INTERFACE:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    assert fingerprint(tmp_path) == fingerprint(ROOT)
    (tmp_path / changed).write_text((ROOT / changed).read_text() + "\n")
    assert fingerprint(tmp_path) != fingerprint(ROOT)
