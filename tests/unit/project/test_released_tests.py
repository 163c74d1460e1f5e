"""The command that runs released tests against today's Python runtime, on a small repository."""

from __future__ import annotations

import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from hack.released_tests import NO_HISTORY, RELEASES, SOURCE, TESTS, Release, main
from tests.support import ROOT

ABSENT = Release("0.9.0", "1" * 40)


def write_library(root: Path, answer: int) -> None:
    tests = f"import library\ndef test_answer(): assert library.A == {answer}\ndef test_other(): assert library.A"
    for file, text in ((root / SOURCE / "library.py", f"A = {answer}"), (root / TESTS / "test_it.py", tests)):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


@pytest.mark.slow
def test_a_changed_answer_fails_although_its_test_was_edited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    write_library(tmp_path, 1)
    for command in ("init", "add .", "-c user.name=test -c user.email=test@example.com commit --message=release"):
        subprocess.run(["git", *command.split()], cwd=tmp_path, check=True)
    release = Release("1.0.0", "HEAD")
    assert main([], [ABSENT, release], tmp_path) == NO_HISTORY
    write_library(tmp_path, 42)
    assert main([], [release, ABSENT], tmp_path) == 1
    assert main([], [replace(release, exceptions={"test_it.py::test_answer": "A reason."})], tmp_path) == 0


@pytest.mark.slow
def test_a_tree_without_history_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([], [ABSENT], tmp_path) == NO_HISTORY
    assert "NOT RUN: the tests of 0.9.0" in capsys.readouterr().out


def test_the_two_releases_before_this_version_are_listed() -> None:
    current = re.findall(r'(?m)^version = "([^"]*)"', (ROOT / "pyproject.toml").read_text())
    released = re.findall(r"(?m)^## \[(\d[^]]*)\]", (ROOT / "CHANGELOG.md").read_text())
    earlier = [each for each in released if each not in current]
    assert {each.version for each in RELEASES} == set(earlier[:2]), "Update RELEASES in hack/released_tests.py."
