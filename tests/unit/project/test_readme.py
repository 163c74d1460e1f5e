"""Checks of the README's statements that can be automated."""

from __future__ import annotations

import re

import yaml

from agentscaler_cli.terminal.manifest import policy_of
from tests.support import ROOT

README = (ROOT / "README.md").read_text()


def test_every_make_target_named_exists() -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    assert set(re.findall(r"\bmake ([a-z][a-z-]+)", README)) <= targets


def test_the_manifest_is_valid() -> None:
    (manifest,) = re.findall(r"```yaml\n(.*?)```", README, re.DOTALL)
    policy_of(yaml.safe_load(manifest))


def test_the_readme_has_at_most_a_thousand_words() -> None:
    assert len(README.split()) <= 1000


def test_the_notes_of_the_chart_show_the_example_of_the_readme() -> None:
    notes = (ROOT / "charts" / "agentscaler" / "templates" / "NOTES.txt").read_text()
    shown = notes.partition("<<EOF\n")[2].partition("EOF\n")[0]
    example = re.sub(r"image: \S+", "image: YOUR-AGENT", (ROOT / "examples" / "any-agent.yaml").read_text())
    assert yaml.safe_load(shown) == next(yaml.safe_load_all(example))


def test_the_plot_has_two_panels_with_a_line_for_each_autoscaler() -> None:
    panels = (ROOT / "docs" / "keda.svg").read_text().split("<g ")[1:]
    assert [panel.count("<polyline") for panel in panels] == [2, 2]
