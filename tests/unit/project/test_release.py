"""The workflows' pins, and the page that says which versions are supported."""

from __future__ import annotations

import re

import yaml

from agentscaler import __version__
from tests.support import ROOT

WORKFLOWS = ROOT / ".github" / "workflows"


def test_every_action_is_pinned_to_a_commit() -> None:
    used = [name for path in WORKFLOWS.glob("*.yaml") for name in re.findall(r"uses: ([^.]\S+)", path.read_text())]
    assert used
    assert [name for name in used if not re.fullmatch(r"[\w/-]+@[0-9a-f]{40}", name)] == []


def test_the_release_pins_the_base_image_of_the_dockerfile() -> None:
    job = yaml.safe_load((WORKFLOWS / "release.yaml").read_text())["jobs"]["release"]
    tag, _, digest = job["env"]["BASE"].partition("@")
    assert re.fullmatch(r"sha256:[0-9a-f]{64}", digest)
    dockerfile = (ROOT / "Dockerfile").read_text()
    assert f"ARG BASE={tag}\n" in dockerfile
    assert set(re.findall(r"(?m)^FROM (\S+)", dockerfile)) == {"${BASE}"}


def test_this_version_is_the_supported_one() -> None:
    page = (ROOT / "docs" / "operations" / "upgrade.md").read_text()
    assert re.findall(r"(?m)^\| ([\d.]+) \| Yes \|", page) == [".".join(__version__.split(".")[:2])]
