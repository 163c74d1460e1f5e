"""What `explain` says about open provider calls."""

from rich.console import Console

from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.state import ControllerState
from agentscaler_cli.subcommands.inspection.explain_capacity import calls_chart, capacity_rows, unseen_calls_rows
from tests.support.core.closed_loop import Agent, Service


def test_the_table_shows_where_the_calls_stop_rising():
    levels = (CallLevel(3, 300, 290), CallLevel(4, 4, 0), CallLevel(6, 600, 580), CallLevel(12, 1150, 580))
    capacity, console = Capacity(knee=Knee(levels, 6, 6)), Console(width=100)
    with console.capture() as shown:
        console.print(*calls_chart(capacity))
    assert [" ".join(line.replace("#", "").split()) for line in shown.get().splitlines()[1:]] == [
        "3 2.9 0.97",
        "6 5.8 0.97 <- ceiling",
        "11-12 5.8 0.50",
    ]
    rows = dict(capacity_rows(ControllerState(capacity=capacity), {}, 10))
    assert rows["Capacity"] == "6 runs per pod, measured from open provider calls"


def test_only_a_service_with_extra_pods_and_unseen_calls_gets_the_remedy():
    def advice(rate, calling):
        agent = Agent(seconds=900, timeout=4000, calling=calling)
        decision = Service(agent, rate=lambda _: rate, pods=1, step=1.0).run(300).last
        return dict(unseen_calls_rows(decision.state.capacity, {each.limit for each in decision.binding_constraints}))

    assert "spec.gate.providers" in advice(0.2, 0.0)["Extra pods"]
    assert advice(0.2, 0.9) == advice(0.005, 0.0) == {}
