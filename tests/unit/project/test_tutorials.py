"""The tutorials and the README still contain what `make e2e SUITE=tutorials` takes from them."""

from __future__ import annotations

import re
import subprocess

import pytest

from e2e.tutorials import pages
from harness.kind.prometheus_operator import SELECTED_LABELS
from tests.support import ROOT

TUTORIALS = (pages.FIRST_TUTORIAL, pages.GATE_TUTORIAL, pages.MIGRATION)


def test_tutorials_have_the_commands_after_which_the_scenario_checks_results() -> None:
    first = pages.commands(pages.FIRST_TUTORIAL)
    gate = pages.commands(pages.GATE_TUTORIAL)
    assert first[0] == "make kind-up"
    marks = [pages.ADOPT, pages.FIRST_COMPARE, pages.STATUS]
    assert [each for each in first if each in marks] == marks
    assert {pages.HISTORY, pages.EXPLAIN} <= set(gate)
    assert gate[-1] == pages.KIND_DOWN


def test_migration_has_the_commands_before_which_the_scenario_checks_results() -> None:
    marks = [pages.ADOPT, pages.COMPARE, pages.SWITCH, pages.NEW_VERSION, pages.WAY_BACK]
    assert [each for each in pages.commands(pages.MIGRATION) if each in marks] == marks


@pytest.mark.parametrize("page", TUTORIALS)
def test_each_file_is_saved_before_a_command_reads_it(page: str) -> None:
    saved = set()
    read = set()
    for step in pages.steps(page):
        if isinstance(step, pages.File):
            saved.add(step.name)
            continue
        saved.update(re.findall(r"> (\S+)", step.text))
        for name in re.findall(r"[\w/-]+\.yaml", step.text):
            assert name in saved or (name.startswith("examples/") and (ROOT / name).exists()), step.text
            read.add(name)
    assert saved <= read
    assert saved


@pytest.mark.slow
@pytest.mark.parametrize("page", TUTORIALS)
def test_commands_are_valid_shell_without_placeholders(page: str) -> None:
    script = "\n".join(pages.commands(page))
    subprocess.run(["bash", "-n"], input=script, text=True, check=True)
    assert not re.search(r"REGISTRY|PROMETHEUS_URL|--watch", script)


def test_readme_installs_and_tests_the_chart_with_two_placeholders() -> None:
    install, test = pages.helm_steps()
    assert set(re.findall(r"\b[A-Z_]{4,}\b", install)) == {"REGISTRY", "PROMETHEUS_URL"}
    assert test.startswith("helm test ")


def test_readme_turns_on_both_pod_monitors_with_the_label_that_the_tutorials_prometheus_selects() -> None:
    install, _ = pages.helm_steps()
    values = {value for option in re.findall(r"--set (\S+)", install) for value in option.split(",")}
    for monitor in ("podMonitor", "agents.podMonitor"):
        assert f"{monitor}.enabled=true" in values
        assert {f"{monitor}.labels.{key}={value}" for key, value in SELECTED_LABELS.items()} <= values


def test_the_readme_adopts_and_compares_as_the_first_tutorial_does() -> None:
    shown = [pages.ADOPT, pages.FIRST_COMPARE.replace("1m", "7d")]
    assert [each for each in pages.commands(pages.README) if each in shown] == shown
