"""`history` lists the decisions of a running operator, and `replay` reproduces them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from unittest.mock import Mock

import pytest
import yaml
from typer.testing import CliRunner, Result

from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.operator_records import overviews, survey
from agentscaler_cli.commands import app
from agentscaler_cli.terminal.errors import CliError
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.process.service import NAMESPACE, Service
from tests.support.process.stage import BUSY, RunningOperator, growing, staged

NAME = "spiky"


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


@pytest.fixture(scope="module")
def service(stage: RunningOperator) -> Service:
    made = growing(stage, NAME)
    made.until_serving()
    made.load(BUSY)
    made.until(lambda: len(change_times(stage)) >= 2, "the first settings and a change")
    made.load(1)
    return made


def change_times(stage: RunningOperator) -> list[float]:
    kept = [each["decision"] | {"now": each["now"]} for each in stage.records(NAME)]
    return [each["now"] for each in kept if each["current"] != each["settings"]]


def invoke(stage: RunningOperator, *arguments: str, text: str | None = None) -> Result:
    url = ("--operator-url", f"http://127.0.0.1:{stage.port}", "--kubeconfig", str(stage.cluster.kubeconfig))
    return CliRunner().invoke(app, [*arguments, *(() if text is not None else url)], input=text)


def test_every_logged_decision_is_reproduced(stage: RunningOperator, service: Service) -> None:
    assert service.name == NAME
    log = (stage.directory / "operator.log").read_text()
    result = invoke(stage, "replay", "-", "-o", "json", text=log)
    assert result.exit_code == 0, result.stdout[-2000:]
    replayed = json.loads(result.stdout)
    assert yaml.safe_load(invoke(stage, "replay", "-", "-o", "yaml", text=log).stdout) == replayed
    assert any(each["name"] == NAME for each in replayed)
    assert all(each["same"] for each in replayed)


def test_operator_surveys_only_the_pods_of_its_objects(stage: RunningOperator, service: Service) -> None:
    with Cluster(str(stage.cluster.kubeconfig)) as cluster:
        ask = partial(survey, cluster, NAMESPACE, url=f"http://127.0.0.1:{stage.port}", service="")
        assert ask(service.name).has_contract
        with pytest.raises(CliError, match="has not read this object"):
            ask("other")


def test_history_lists_changes_in_order(stage: RunningOperator, service: Service) -> None:
    assert service.name == NAME
    result = invoke(stage, "history", NAME, "-n", NAMESPACE, "-o", "json")
    assert result.exit_code == 0, result.output
    entries = json.loads(result.stdout)
    assert [each["at"] for each in entries] == sorted(each["at"] for each in entries)
    assert set(change_times(stage)[:1]) <= {each["at"] for each in entries if each["moved_to"]}
    assert "operator" in {each["source"] for each in entries}


def test_explain_json_output_can_be_replayed(stage: RunningOperator, service: Service) -> None:
    assert service.name == NAME
    record = invoke(stage, "explain", NAME, "-n", NAMESPACE, "-o", "json")
    assert record.exit_code == 0, record.output
    result = invoke(stage, "replay", "-", text=record.stdout)
    assert result.exit_code == 0, result.output
    assert f"{NAMESPACE}/{NAME}" in result.stdout


def test_status_watch_reads_the_current_load_from_the_operator(
    stage: RunningOperator, service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "agentscaler_cli.subcommands.inspection.status_watch.sleep", Mock(side_effect=KeyboardInterrupt)
    )
    with Cluster(str(stage.cluster.kubeconfig)) as cluster:
        ask = partial(overviews, cluster, [NAMESPACE], url=f"http://127.0.0.1:{stage.port}", service="")
        wait_until(lambda: ask()[0][NAMESPACE, service.name].utilization is not None, WAIT_TIMEOUT_SECONDS, "a load")
    result = invoke(stage, "status", "--watch", "-n", NAMESPACE, "-o", "json")
    assert (result.exit_code, result.stderr) == (0, "")
    assert NAME in [each["name"] for each in json.loads(result.stdout)]
