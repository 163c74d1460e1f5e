"""Check that a change to the core changes no decision.

`record` runs the tests that drive the core, and stores a selection of their decisions as decision records. `compare`
makes each of these decisions again with the current code. It needs no test and no simulator, and reads and writes only
the stored formats, so a recording stays valid when the core's types, fields and modules are renamed.
"""

# ruff: noqa: T201 (a command that prints its comparison)

from __future__ import annotations

import argparse
import gzip
import json
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import pytest
from pydantic import TypeAdapter, ValidationError

from agentscaler.core.decide import decide
from agentscaler.stored.decision_records import DecisionRecord, from_json, to_json
from agentscaler.stored.stored_state import encode

ROOT: Final = Path(__file__).parents[1]
FILE_NAME: Final = "decisions.jsonl.gz"
"""One line for each decision, with the test that made it, its decision record, and the state as status stores it."""
SOURCES: Final = (
    "tests/unit/operator/core",
    "tests/unit/operator/stored",
    "tests/property/test_decide.py",
    "tests/unit/cli/simulate/test_agents.py",
    "tests/unit/benchmarks/test_control_objectives.py",
)
"""Closed loops and corner cases, states of released versions, random inputs, and scenarios of the simulator."""
FIRST_DECISIONS: Final = 3
"""The decisions that are kept from the start of each test. A test of a corner case makes only a few."""
SAMPLE_EVERY: Final = 100
"""One in this many decisions is kept, so that the arithmetic of uneventful passes is compared too."""
TESTS_PER_EVENT: Final = 6
"""The number of tests from which the same event is kept. It bounds the time of a comparison."""
MAX_SHOWN: Final = 20
"""The differing values that are printed, which fit on one screen."""
ABSENT: Final = "(absent)"


class Recorder:
    """A pytest plugin that stands in for `decide`, and keeps a selection of the decisions.

    The tests make far more decisions than a quick comparison can repeat, and most resemble the previous one. The
    recorder therefore prefers events: decisions in which a reason, a sentence or a part of the state appears or
    disappears.
    """

    def __init__(self) -> None:
        self.seen = 0
        self.kept: list[tuple[str, DecisionRecord]] = []
        self._test = "the collection of the tests"
        self._position = 0
        self._phrases: set[bytes] = set()
        self._events_of_test: set[tuple[bytes, bool]] = set()
        self._tests_by_event: Counter[tuple[bytes, bool]] = Counter()

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Begin the decisions of another test."""
        self._test = nodeid
        self._position = 0
        self._events_of_test = set()

    def decide(self, *inputs: Any, **named_inputs: Any) -> Any:
        """Make a decision, and keep it if it is selected."""
        decision = decide(*inputs, **named_inputs)
        self.seen += 1
        self._position += 1
        is_event = self._note_events(decision)
        if is_event or self._position <= FIRST_DECISIONS or self.seen % SAMPLE_EVERY == 0:
            policy, target, observation, state, now = (*inputs, *named_inputs.values())
            record = DecisionRecord("tests", "agent", "", 1, now, {}, policy, target, observation, state, decision)
            self.kept.append((f"{self._test}, decision {self._position}", record))
        return decision

    def _note_events(self, decision: object) -> bool:
        """Return whether the decision has an event that is new to this test, and that few other tests had."""
        kind: type = type(decision)
        phrases = set(_adapter(kind).dump_json(decision).translate(None, b"0123456789.-").split(b","))
        events = {(phrase, phrase in phrases) for phrase in phrases ^ self._phrases} - self._events_of_test
        self._phrases = phrases
        self._events_of_test |= events
        self._tests_by_event.update(events)
        return any(self._tests_by_event[event] <= TESTS_PER_EVENT for event in events)


@cache
def _adapter(kind: type) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def _line(source: str, stored_record: dict[str, Any]) -> str:
    """Make the decision of a record with the current code, and return its line of a recording."""
    record = from_json(stored_record)
    decision = decide(*record.inputs())
    entry = {"source": source, "record": to_json(replace(record, decision=decision)), "status": encode(decision.state)}
    return json.dumps(entry, sort_keys=True) + "\n"


def record(directory: Path, tests: Sequence[str]) -> int:
    """Record the decisions of these tests, and return pytest's exit code."""
    directory.mkdir(parents=True, exist_ok=True)
    recorder = Recorder()
    with patch(f"{decide.__module__}.{decide.__name__}", recorder.decide):
        exit_code = pytest.main(["--quiet", *tests], plugins=[recorder])
    # The expected results come from a replay, because a test can patch the core, or pass an integer for a float.
    with gzip.open(directory / FILE_NAME, "wt", compresslevel=3) as file:
        for source, kept in recorder.kept:
            try:
                file.write(_line(source, to_json(kept)))
            except ValidationError as error:
                print(f"Skipped {source}, because a decision record cannot hold its inputs: {error}")
    print(f"Selected {len(recorder.kept):,} of {recorder.seen:,} decisions, and wrote them to {directory}.")
    return exit_code


def compare(directory: Path) -> int:
    """Repeat the recorded decisions up to the first that differs. Return 0 only if all are the same."""
    count = 0
    with gzip.open(directory / FILE_NAME, "rt") as file:
        for count, line in enumerate(file, start=1):
            recorded = json.loads(line)
            try:
                current = _line(recorded["source"], recorded["record"])
            except Exception as error:
                error.add_note(f"This happened in line {count} of the recording: {recorded['source']}")
                raise
            if current != line:
                print(f"Line {count} of the recording differs: {recorded['source']}")
                _report(recorded, json.loads(current))
                return 1
    print(f"All {count:,} decisions are the same." if count else "The recording is empty.")
    return 0 if count else 1


def _report(recorded: dict[str, Any], current: dict[str, Any]) -> None:
    print(f"The recorded decision: {recorded['record']['decision']['summary']}")
    found = list(_differences("", recorded, current))
    for path, old, new in found[:MAX_SHOWN]:
        print(f"\n{path.removeprefix('.')}\n  recorded: {old}\n  current:  {new}")
    if len(found) > MAX_SHOWN:
        print(f"\n{len(found) - MAX_SHOWN} more values differ.")


def _differences(path: str, recorded: Any, current: Any) -> Iterator[tuple[str, str, str]]:
    """Yield the path and both JSON texts of each value that differs. An absent key differs from null."""
    if isinstance(recorded, dict) and isinstance(current, dict):
        for key in recorded | current:
            yield from _differences(f"{path}.{key}", recorded.get(key, ABSENT), current.get(key, ABSENT))
    elif isinstance(recorded, list) and isinstance(current, list) and len(recorded) == len(current):
        for index, pair in enumerate(zip(recorded, current, strict=True)):
            yield from _differences(f"{path}[{index}]", *pair)
    elif json.dumps(recorded) != json.dumps(current):
        yield path, json.dumps(recorded), json.dumps(current)


def main() -> int:
    """Run the command, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m hack.decision_log", description=__doc__)
    parser.add_argument("action", choices=("record", "compare"))
    parser.add_argument("directory", type=Path, help="the recording's directory, outside the repository")
    parser.add_argument("tests", nargs="*", default=SOURCES, help="the tests to record, instead of the usual ones")
    arguments = parser.parse_args()
    directory = arguments.directory.resolve()
    if directory.is_relative_to(ROOT.resolve()):
        parser.error(f"{directory} is inside the repository. Choose another directory, so that it is not committed.")
    if arguments.action == "record":
        return record(directory, arguments.tests)
    if not (directory / FILE_NAME).exists():
        parser.error(f"{directory} has no recording. Run `record` first, on the code before your change.")
    return compare(directory)


if __name__ == "__main__":
    sys.exit(main())
