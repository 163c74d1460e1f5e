"""`agentscaler replay` with every input format that can contain a record."""

from __future__ import annotations

import json
import logging
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner, Result

from agentscaler.stored.decision_records import Records, to_json
from agentscaler.telemetry.logs import JsonFormatter
from agentscaler_cli.commands import app
from agentscaler_cli.subcommands.inspection.replay import parse
from tests.support import DATA
from tests.support.cli.records import record
from tests.support.core.worlds import START


def invoke(text: str, *arguments: str) -> Result:
    return CliRunner().invoke(app, ["replay", "-", *arguments], input=text)


def changed(**decision: Any) -> dict[str, Any]:
    plain = deepcopy(to_json(record()))
    plain["decision"] |= decision
    return plain


def test_one_record_gives_the_same_decision(tmp_path: Path) -> None:
    file = tmp_path / "record.json"
    file.write_text(json.dumps(to_json(record())))
    result = CliRunner().invoke(app, ["replay", str(file)])
    assert result.exit_code == 0, result.output
    assert "ns/one" in result.stdout
    assert "same" in result.stdout
    assert record().decision.summary in result.stdout


def test_new_state_field_is_not_a_difference() -> None:
    plain = changed()
    del plain["decision"]["memory"]["grown"]
    result = invoke(json.dumps(plain))
    assert result.exit_code == 0, result.output


def test_the_operators_own_log_lines_are_read(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, logger="agentscaler"):
        ring = Records()
        ring.add(record())
        ring.add(record(START + 5, queue_depth=0.0))
        logging.getLogger("agentscaler.test").info("something else")
    lines = [JsonFormatter().format(each) for each in caplog.records]
    prefixed = "\n".join(
        ["Defaulted container agentscaler", *(f"[pod/agentscaler-0/operator] {each}" for each in lines)]
    )
    for text in ("\n".join(lines), prefixed):
        result = invoke(text, "-o", "json")
        assert result.exit_code == 0, result.output
        assert [(each["now"], each["same"]) for each in json.loads(result.stdout)] == [(START, True), (START + 5, True)]


def test_changed_decision_prints_the_path_and_exits_1() -> None:
    plain = changed(margin_runs=1.0)
    plain["decision"]["settings"]["replicas"] += 1
    result = invoke(json.dumps([to_json(record()), plain]))
    assert result.exit_code == 1
    assert "decision.settings.replicas" in result.stdout
    assert "decision.margin_runs" in result.stdout
    assert "2 values differ" in result.stdout
    assert result.stdout.count("same") == 1


def test_floats_are_compared_exactly() -> None:
    before = record().decision.demand_runs
    assert before is not None
    bits = changed(demand_runs=before * (1 + 2**-52))
    found = json.loads(invoke(json.dumps(bits), "-o", "json").stdout)
    assert [each["path"] for each in found[0]["differences"]] == ["decision.demand_runs"]


def test_missing_step_and_unknown_field_are_differences() -> None:
    steps = to_json(record())["decision"]["steps"]
    result = invoke(json.dumps(changed(steps=steps[:-1], later=1)), "-o", "json")
    paths = {each["path"] for each in json.loads(result.stdout)[0]["differences"]}
    assert f"decision.steps[{len(steps) - 1}]" in paths
    assert "decision.later" in paths


def test_integers_equal_their_float_form() -> None:
    made = replace(record(), now=START)
    text = json.dumps(to_json(made)).replace(".0,", ",").replace(".0}", "}")
    assert invoke(text).exit_code == 0


@pytest.mark.parametrize("text", ["", "{}", "no JSON at all", '{"records": []}', "[1, 2]", "null"])
def test_file_without_a_record_lists_the_accepted_inputs(text: str) -> None:
    result = invoke(text)
    assert result.exit_code == 2
    assert "no decision record" in result.stderr
    assert "explain -o json" in result.stderr


def test_incomplete_record_names_the_field() -> None:
    plain = to_json(record())
    del plain["target"]
    result = invoke(json.dumps(plain))
    assert result.exit_code == 2
    assert "target: " in result.stderr


def test_missing_file_is_named() -> None:
    result = CliRunner().invoke(app, ["replay", "/does/not/exist"])
    assert result.exit_code == 2
    assert "/does/not/exist" in result.stderr


def test_record_of_an_older_version_is_marked() -> None:
    stored = (DATA / "stored" / "record.json").read_text()
    result = invoke(stored)
    assert "recorded by another version" in result.stdout
    (report,) = json.loads(invoke(stored, "-o", "json").stdout)
    assert report["sameVersion"] is False
    assert {each["path"].split(".")[1] for each in report["differences"]} <= {"settings", "recommended", "reason"}


def test_a_log_is_replayed_as_it_arrives() -> None:
    def lines():
        yield json.dumps({"record": to_json(record())})
        raise AssertionError("read ahead")

    assert next(parse(lines(), "a log"))["name"] == "one"


def test_a_log_that_jq_has_indented_is_read() -> None:
    result = invoke(json.dumps({"record": to_json(record())}, indent=2) * 2, "-o", "json")
    assert result.stdout == json.dumps(json.loads(result.stdout), indent=2) + "\n"
    assert len(json.loads(result.stdout)) == 2


def test_a_damaged_record_in_a_log_is_reported() -> None:
    line = json.dumps({"record": to_json(record())})
    result = invoke(f"{line}\n{line[:-9]}\n")
    assert (result.exit_code, result.stderr.count("Warning: skipping a record")) == (0, 1)
