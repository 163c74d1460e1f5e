"""`hack.decision_log` finds a change in a decision or in its stored form, and nothing else."""

from __future__ import annotations

import gzip
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from hack import decision_log
from tests.support import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("decision-log")]  # one worker makes the recording


@pytest.fixture(scope="module")
def recording(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("recording")
    command = [
        sys.executable,
        "-m",
        "hack.decision_log",
        "record",
        str(directory),
        "tests/unit/operator/core/constraints/test_fallback.py",
    ]
    subprocess.run(command, cwd=ROOT, check=True)
    return directory


def test_unchanged_code_makes_the_recorded_decisions(recording: Path) -> None:
    assert decision_log.compare(recording) == 0


def test_a_changed_sentence_is_shown_with_its_test(
    recording: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    decide = decision_log.decide
    monkeypatch.setattr(decision_log, "decide", lambda *inputs: replace(decide(*inputs), summary="Reworded."))
    assert decision_log.compare(recording) == 1
    output = capsys.readouterr().out
    assert output.startswith("Line 1 of the recording differs: tests/unit/operator/core/constraints/test_fallback.py::")
    assert "record.decision.summary\n" in output
    assert 'current:  "Reworded."' in output


def test_a_new_key_in_the_stored_state_is_a_difference(
    recording: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    encode = decision_log.encode
    monkeypatch.setattr(decision_log, "encode", lambda state: encode(state) | {"renamed": None})
    assert decision_log.compare(recording) == 1
    assert 'status.renamed\n  recorded: "(absent)"\n  current:  null' in capsys.readouterr().out


def test_an_empty_recording_does_not_pass(tmp_path: Path) -> None:
    (tmp_path / decision_log.FILE_NAME).write_bytes(gzip.compress(b""))
    assert decision_log.compare(tmp_path) == 1
