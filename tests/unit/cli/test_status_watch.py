"""`agentscaler status --watch`: the order, the load and the constraint of each row."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.stored.decision_records import DecisionRecord
from agentscaler.telemetry.overview import Overview, of_record, of_status
from agentscaler_cli.subcommands.inspection.status import frame
from agentscaler_cli.subcommands.inspection.status_watch import rendered, watch
from agentscaler_cli.terminal.errors import CliError
from tests.support.cli.output import BODY, NOW, printed
from tests.support.core.worlds import PROVEN


def body(name, ready="True", *others):
    conditions = [{"type": kind, "status": status} for kind, status in (("Ready", ready), *others)]
    status = {"conditions": [{**each, "reason": "Why", "message": "[red]text"} for each in conditions]}
    return {"metadata": {"namespace": "a", "name": name}, "status": status}


def test_worst_come_first():
    loads = {
        "idle": ("Idle", 0.0),
        "busy": ("Steady", 0.9),
        "queued": ("ReplicaBound", 1.4),
        "oom": ("MemoryBound", 0.2),
    }
    live = {("a", name): Overview(*load, None, None) for name, load in loads.items()}
    bodies = [*map(body, loads), body("stalled", "True", ("Stalled", "True")), body("down", "False")]
    shown = frame(bodies, live)
    assert [each["name"] for each in shown.rows] == ["down", "stalled", "oom", "queued", "busy", "idle"]
    lines = printed(rendered(shown, with_namespace=False, wide=False, now=NOW), width=100).splitlines()
    assert "Why: [red]text" in lines[2]
    assert lines[5].split() == ["queued", "True", "0/-", "140%", "-", "ReplicaBound", "-", "-"]


def test_record_gives_the_utilization_and_the_binding_constraint():
    values = {"inFlight": 8.0, "queueDepth": 30.0, "workerLimit": 4.0, "requestRate60": 2.0}
    seen = Observation(NOW, {SignalName(name): Signal(value, Health.FRESH, NOW) for name, value in values.items()})
    policy = replace(Policy(), replicas=replace(Policy().replicas, max=2))
    inputs = (policy, Target(2, 2), seen, ControllerState(capacity=PROVEN))
    record = DecisionRecord("a", "web", "u", 1, NOW, {}, *inputs, decide(*inputs, NOW))
    overview = of_record(record)
    assert (overview.utilization, overview.queued) == (4.75, 30.0)
    assert overview.constraint.startswith("replicas held by ")
    assert "max" in overview.constraint
    assert of_record(replace(record, held="a rollout")).constraint == "replicas not applied: a rollout"


@pytest.mark.parametrize(("health", "pods", "utilization"), [("Fresh", 2, 1.5), ("Stale", 2, None), ("Fresh", 0, None)])
def test_status_gives_the_utilization_of_a_queue_worker(health, pods, utilization):
    values = {"externalDemand": "4", "externalRunning": "8"}
    status = BODY["status"] | {
        "readyReplicas": pods,
        "signals": [{"name": name, "value": value, "health": health} for name, value in values.items()],
        "effective": {"tuning": {"replicas": {"externalDemand": {"targetPerReplica": "4"}}}},
    }
    overview = of_status(status)
    assert (overview.utilization, overview.constraint) == (utilization, "BoundedMax: at the maximum of 8")


@pytest.mark.parametrize("terminal", [False, True])
def test_outage_of_the_api_server_keeps_the_table_and_says_so(terminal, monkeypatch, capsys):
    monkeypatch.setenv("TTY_COMPATIBLE", str(int(terminal)))
    monkeypatch.setenv("TERM", "xterm")
    read = Mock(side_effect=[frame([body("web")], {}), CliError("cannot reach the API server"), KeyboardInterrupt])
    watch(read, 0, with_namespace=True, output=None)
    output = capsys.readouterr().out
    assert "web" in output.partition("The table is out of date: cannot reach the API server.")[2]
    assert ("\x1b[2K" in output) == terminal
