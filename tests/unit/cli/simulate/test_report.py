"""The time series of a simulation, the explanation of its worst minutes, and the HTML report."""

from __future__ import annotations

import json
import re
from html import unescape
from typing import Any

import numpy as np
import plotly.graph_objects  # type: ignore[import-untyped]  # it has no types
import pytest

from agentscaler_cli.simulate.engine.model import Variant, Workers
from agentscaler_cli.simulate.ranking import compare, contestant
from agentscaler_cli.simulate.report import page
from agentscaler_cli.simulate.report.figures import MAX_POINTS, colours, course, pareto
from agentscaler_cli.simulate.report.ranking import Course, Report, means
from agentscaler_cli.simulate.steps import Steps, losses, shortened
from agentscaler_cli.simulate.traces import arrivals
from agentscaler_cli.simulate.traces.recording import Trace

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

STEP = 15.0
PER_MINUTE = 4
BAD = ("late", "timed_out", "failed", "killed", "refused", "unavoidable", "oom_kills")


def steady(minutes: int = 10, *, rate: float = 1.0, **values: Any) -> Steps:
    """Return a steady load. Failures are given as {minute: requests}, and gauges as a constant or per minute."""
    n = minutes * PER_MINUTE
    gauges: dict[str, Any] = {"running": 6, "queued": 0, "ordered": 1, "ready": 1, "existing": 1, "workers": 8}
    gauges |= {"outage": 0.0} | {name: value for name, value in values.items() if name not in BAD}
    bad = {name: np.zeros(n) for name in BAD}
    for name in BAD:
        for minute, count in values.get(name, {}).items():
            bad[name][minute * PER_MINUTE] = count
    filled = {
        name: np.repeat(np.array(value, float), PER_MINUTE) if isinstance(value, list) else np.full(n, float(value))
        for name, value in gauges.items()
    }
    arrivals = filled.pop("arrivals", np.full(n, rate * STEP))
    return Steps(STEP, arrivals=arrivals, billed_seconds=STEP * filled["existing"], **bad, **filled)


def row(policy: str = "agentscaler", **values: Any) -> dict[str, Any]:
    plain = {
        "trace": "day",
        "policy": policy,
        "seed": 0,
        "workers": "frozen",
        "memory": "typical",
        "startup": "fixed",
        "outages": False,
        "scrape_seconds": 15.0,
        "late_percent": 0.2,
        "violation_percent": 0.5,
        "cost_ratio": 1.2,
        "cost_ratio_hindsight": None,
        "replica_hours": 12.0,
        "actions_per_hour": 6.0,
        "reversals_per_hour": 0.5,
        "worker_changes_per_hour": 0.0,
        "oom_kills": 0,
        "lost_percent": 0.0,
        "wasted_calls_percent": 0.0,
    }
    return plain | values


@pytest.mark.parametrize("seconds", [4, 100, 1205])
def test_a_runs_steps_add_up_to_its_row(seconds: int) -> None:
    rng = np.random.default_rng([1, 0x7ACE])
    load = Trace("load", arrivals.poisson(np.full(seconds, 3.0), 1.0, rng), float(seconds))
    variant = Variant(outages=True, workers=Workers.FROZEN)
    (done,) = compare(load, [contestant("static:replicas=2")], variant, seed=1, with_steps=True, reference=False)
    found, row = done.steps, done.row
    assert found is not None
    assert len(found.arrivals) == -(-seconds // 15)
    assert found.arrivals.sum() == row.offered == len(load)
    assert found.violations.sum() == pytest.approx(row.violation_percent * row.offered / 100)
    assert found.unavoidable.sum() == pytest.approx(row.unavoidable_percent * row.offered / 100)
    assert found.billed_seconds.sum() == pytest.approx(3600 * row.replica_hours)
    assert found.oom_kills.sum() == row.oom_kills
    if seconds > 1000:
        assert row.violation_percent > 1
        assert found.outage.max() > 0
        assert found.ready[-1] == 2


def test_shortening_keeps_all_counts_and_the_last_gauge() -> None:
    t = steady(late={0: 1, 8: 1}, ordered=list(range(10)), queued=[0, 9, *[0] * 8])
    short = shortened(t, 7)
    assert len(short.arrivals) <= 7
    assert (short.arrivals.sum(), short.violations.sum()) == (600, 2)
    assert short.billed_seconds.sum() == pytest.approx(600)
    assert (short.ordered[0], short.ordered[-1], short.queued.max()) == (1, 9, 9)
    assert short.times[-1] >= t.times[-1]
    assert shortened(t, 40) is t


def test_the_worst_minutes_come_first_with_their_share() -> None:
    found = losses(steady(late={1: 2, 5: 1}, failed={1: 1}))
    assert [(each.at_seconds, each.violations, each.share_percent) for each in found] == [(60, 3, 75.0), (300, 1, 25.0)]
    assert losses(steady()) == []


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"late": {4: 1}, "ordered": 3}, "Waiting for 2 pods to start. 6 of 8 worker slots were busy."),
        ({"late": {4: 1}, "running": 8}, "too few replicas for 1 requests/s"),
        ({"late": {4: 1}}, "a short burst"),
        ({"late": {4: 1}, "outage": 0.3}, "An outage failed 30 % of the calls."),
        ({"late": {4: 1}, "oom_kills": {3: 1}}, "1 pod restarted after an OOM kill."),
        ({"killed": {4: 1}, "oom_kills": {4: 2}}, "OOM kills of 2 pods."),
        ({"killed": {4: 1}}, "grace"),
        ({"killed": {4: 1}, "oom_kills": {2: 1}}, "Long runs were lost later"),
        ({"refused": {4: 1}}, "Circuit breakers rejected runs. There was no outage."),
        ({"failed": {4: 1}, "outage": 1.0}, "Provider calls failed. An outage failed 100 % of the calls."),
        (
            {"late": {4: 9}, "arrivals": [15, 15, 15, 15, 150, 150, 15, 15, 15, 15], "running": 8, "ordered": 3},
            "from 1 to 10 requests/s within two minutes. 8 of 8 worker slots were busy. Waiting for 2 pods to start.",
        ),
    ],
)
def test_a_bad_minute_has_its_reason(values: dict[str, Any], expected: str) -> None:
    (found,) = losses(steady(**values))
    assert expected in found.reason


def test_means_are_over_seeds_of_one_variant() -> None:
    rows = [row(cost_ratio=1.0), row(cost_ratio=2.0, seed=1), row(cost_ratio=5.0, workers="free")]
    assert [(each["workers"], each["seeds"], each["cost_ratio"]) for each in means(rows)] == [
        ("frozen", 2, 1.5),
        ("free", 1, 5.0),
    ]


def figures_of(html: str) -> list[dict[str, Any]]:
    return [json.loads(text) for text in re.findall(r'class="figure">(.*?)</script>', html)]


def test_report_is_self_contained_and_includes_plotly_once() -> None:
    runs = {"agentscaler": steady(late={1: 1}), "hpa-cpu": steady(late={1: 2}, ready=2)}
    rows = [row(), row("hpa-cpu", violation_percent=2.0, cost_ratio=1.6)]
    html = Report("A title & more", rows, [Course("day", runs)], ["five seeds"]).html()
    assert "A title &amp; more" in html
    assert html.count("plotly.js v") == 1
    head = html.split("<script>")[0]
    assert "src=" not in head
    assert "http" not in head
    assert "five seeds" in head
    assert "<td class=bad>2</td>" in head
    assert "Worst minutes of hpa-cpu (2 violations in total)" in head
    for figure in figures_of(html):
        plotly.graph_objects.Figure(figure)  # raises on unknown properties


def test_trace_name_is_escaped() -> None:
    name = "</script><b>"
    html = Report("t", [row(trace=name)], [Course(name, {"agentscaler": steady()})]).html()
    assert name not in html
    assert figures_of(html)[0]["data"][0]["text"] == ["&lt;/script&gt;&lt;b&gt;"]


def test_long_runs_are_drawn_with_few_points() -> None:
    figure = course({"agentscaler": steady(minutes=1500)}, colours(["agentscaler"]))
    assert max(len(line["x"]) for line in figure["data"]) <= MAX_POINTS
    assert max(figure["data"][0]["x"]) == pytest.approx(25, abs=0.01)


def test_gaps_and_outages_are_marked_at_their_time() -> None:
    t = steady(outage=[0.0] * 5 + [1.0] * 2 + [0.0] * 3)
    figure = course({"p": t}, colours(["p"]), holes=[(60, 120)], started_at=1_800_000_000.0)
    spans = [(each["x0"], each["x1"]) for each in figure["layout"]["shapes"]]
    assert spans == [
        ("2027-01-15 08:01:00", "2027-01-15 08:02:00"),
        ("2027-01-15 08:05:00", "2027-01-15 08:07:00"),
    ]


def test_the_legend_explains_bands_and_markers() -> None:
    t = steady(outage=[0.0] * 5 + [1.0] * 2 + [0.0] * 3)
    plain, marked = (course({"p": t}, colours(["p"]), holes=holes) for holes in ((), [(60, 120)]))
    assert [line["name"] for line in plain["data"] if line["mode"] == "markers"] == ["provider outage"]
    assert "no metrics" in {line["name"] for line in marked["data"]}
    two = pareto([row(trace="a"), row(trace="b", cost_ratio=2.0)], colours(["agentscaler"]))["data"]
    assert two[0]["marker"]["symbol"] == [two[1]["marker"]["symbol"], two[2]["marker"]["symbol"]]
    assert [each["name"] for each in two[1:]] == ["a", "b"]


def test_a_gap_is_not_drawn_as_load() -> None:
    t = steady(running=[6.0, 6.0, np.nan, 6.0, 6.0, *[6.0] * 5])
    load, filled, *_ = course({"p": t}, colours(["p"]), holes=[(120, 180)])["data"]
    assert load["y"][8:12] == [None] * 4
    assert None not in load["y"][:8]
    assert filled["y"][7:13] == [6, 0, 0, 0, 0, 6]


def test_the_frontier_excludes_dominated_policies() -> None:
    rows = [
        row("cheap", violation_percent=3.0, cost_ratio=1.0),
        row("beaten", violation_percent=4.0, cost_ratio=1.5),
        row("safe", violation_percent=0.0, cost_ratio=2.0),
    ]
    line = pareto(rows, colours(["cheap", "beaten", "safe"]))["data"][-1]
    assert (line["x"], line["y"]) == ([3.0, 0.0], [1.0, 2.0])


@pytest.mark.parametrize("name", ["<a href='page'>chat.csv", "<!--<script>.csv", "a&lt;b", "%{x}", "$a$"])
def test_names_of_traces_and_policies_stay_text(name: str) -> None:
    rows = [row(name, trace=name), row(name, trace="other")]
    points, legend, _ = pareto(rows, colours([name]))["data"]
    lines = course({name: steady()}, colours([name]))["data"]
    in_hover = points["hovertemplate"].partition("<extra>")[2].removesuffix("</extra>")
    for label in (points["name"], points["text"][0], in_hover, legend["name"], lines[-1]["name"]):
        assert not re.search(r"[<>$]|%\{", label)
        assert unescape(label) == name
    content = page.figure({"data": lines}).partition(">")[2].removesuffix("</script>")
    assert "<" not in content
    assert json.loads(content) == {"data": lines}
