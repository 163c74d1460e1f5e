"""The demo's HTML report, built from synthetic timelines."""

from __future__ import annotations

import json
import re
from html import unescape
from io import StringIO
from typing import Any

import plotly.graph_objects  # type: ignore[import-untyped]  # it has no types
import pytest
from rich.console import Console

from agentscaler.core.model.observation import SignalName
from demo import timelines
from demo.judge import Span
from demo.observed import (
    AgentSample,
    Ceiling,
    Json,
    Observations,
    PodsSample,
    Replicas,
    SettingsWrite,
    UpstreamSample,
)
from demo.page import html
from demo.plan import Event, Goal, Phase, Script, manifest
from demo.report import Report, judged, show
from demo.timelines import Clock
from harness.load_generator import Record

BEGAN = 1_000.0
WANTED = manifest()
PHASES = (
    Phase("quiet", 20, 1),
    Phase("spike x5", 45, 5, goal=Goal.SCALED_OUT),
    Phase("calm", 65, 1),
    Phase("outage", 70, 1, ((0, Event.PROVIDER_FAILS),), provider_outage=True),
    Phase("metrics missing", 100, 1, without_metrics=True),
    Phase("quiet again", 140, 1),
)
"""The synthetic timelines below have their spike after 20 s."""
END = sum(phase.seconds for phase in PHASES)
SHORT_NAMES = "replicas 2 -> 6: <b>all</b> workers are busy </script> & queueing"


def spans() -> list[Span]:
    made, at = [], BEGAN
    for phase in PHASES:
        made.append(Span(phase, at, at + phase.seconds))
        at += phase.seconds
    return made


def settings(workers: int, cache_mi: int, threshold: int) -> Json:
    return {
        "workers": {"maxConcurrent": workers},
        "cache": {"maxBytes": cache_mi * 2**20, "ttlSeconds": 600},
        "circuitBreaker": {"failureRateThresholdPercent": threshold, "waitDurationInOpenStateSeconds": 10},
    }


def decision(diagnosis: str, replicas: int, summary: str, *, failing: bool) -> Json:
    before = {"replicas": 2, "workers": 6, "cache": {}, "breaker": {}}
    after = before | {"replicas": replicas}
    words = {"diagnosis": diagnosis, "reason": "DemandRising", "summary": summary, "hpa_replicas": replicas}
    signals = {SignalName.UPSTREAM_5XX_RATE.value: {"value": 3.0 * failing}}
    return {"decision": {"current": before, "settings": after, **words}, "observation": {"signals": signals}}


def a_world() -> Observations:
    """Return two pods that become six in the spike, with a provider outage and one pod under memory pressure."""
    observed = Observations(metrics_missing_since=BEGAN + 290)
    observed.sizes += [
        Replicas(BEGAN - 5, 2, 2),
        Replicas(BEGAN + 25, 6, 2),
        Replicas(BEGAN + 34, 6, 6),
        Replicas(BEGAN + 400, 3, 3),
    ]
    observed.settings_writes += [
        SettingsWrite(BEGAN - 5, 1, settings(6, 32, 50)),
        SettingsWrite(BEGAN + 25, 2, settings(15, 20, 50)),
    ]
    observed.settings_writes += [SettingsWrite(BEGAN + 160, 3, settings(15, 20, 30))]
    observed.ceilings += [Ceiling(BEGAN + 420, 4)]
    for second in range(int(END)):
        at = BEGAN + second
        outages = 130 <= second < 180
        pods = 6 if 34 <= second < 400 else 2
        workers, generation = (15, 2) if second >= 26 else (6, 1)
        observed.agents += [AgentSample(at, f"pod-{n}", workers, generation, 2 * outages) for n in range(pods)]
        observed.upstream.append(UpstreamSample(at, 5 * second, 3 * max(0, min(second, 180) - 130)))
        worst = 280 if 230 <= second < 240 else 90
        observed.pods.append(PodsSample(at, pods, worst * 2**20, 0, 0))
        if second % 5 == 0:
            moved = second == 25
            words = SHORT_NAMES if moved else "no change: all is well"
            diagnosis = "WorkerBound" if moved else "Healthy"
            observed.records[at] = decision(diagnosis, 6 if moved else 2, words, failing=outages)
    return observed


def some_records() -> list[Record]:
    """Return 5 runs/s of 0.9 s, and 25 in the spike, whose first runs are late. Runs in the outage fail."""
    made = []
    for second in range(int(END)):
        spike, outages = 20 <= second < 65, 130 <= second < 180
        for n in range(25 if spike else 5):
            at = BEGAN + second + n / 25
            wait = 6.0 if 20 <= second < 22 else 0.05
            made.append(Record(at, at + 0.9 + wait, "error" if outages else "ok", 0.9 + wait, "pod-0", wait))
    return made


def a_report(observed: Observations, records: list[Record], **values: Any) -> Report:
    given: dict[str, Any] = {"operator_on": True, "seconds": 470.0, "script": Script(PHASES)} | values
    return judged(WANTED.policy, WANTED.memory_limit_bytes, observed, spans(), records, **given)


def figures_of(text: str) -> list[dict[str, Any]]:
    return [json.loads(each) for each in re.findall(r'class="figure">(.*?)</script>', text)]


def lines_of(text: str) -> dict[str, Any]:
    return {line["name"]: line for shown in figures_of(text) for line in shown["data"]}


@pytest.fixture(scope="module")
def text() -> str:
    observed, records = a_world(), some_records()
    return html(a_report(observed, records), WANTED, observed, records)


def test_report_is_self_contained_and_its_figures_are_valid(text: str) -> None:
    assert text.count("plotly.js v") == 1
    head = text.split("<script>", maxsplit=1)[0]
    assert "src=" not in head
    assert "http" not in head
    found = figures_of(text)
    assert len(found) == 7
    for each in found:
        plotly.graph_objects.Figure(each)  # raises on unknown properties


def test_every_phase_is_a_band_of_every_figure(text: str) -> None:
    for each in figures_of(text):
        bands = each["layout"]["shapes"]
        assert [unescape(band["label"]["text"]) for band in bands] == [phase.name for phase in PHASES]
        assert (bands[1]["x0"], bands[1]["x1"]) == (20, 65)


def test_report_has_the_tables(text: str) -> None:
    for phase in PHASES:
        assert f"<td>{phase.name}</td>" in text
    assert "<td>5.0 s</td>" in text  # the time until more replicas were requested
    assert "replicas 2 -&gt; 6" in text


def test_the_terminal_shows_the_same_tables_at_100_columns() -> None:
    console = Console(width=100, record=True, file=StringIO())
    show(a_report(a_world(), some_records()), console)
    printed = console.export_text()
    for shown in (
        "spike x5",
        "replicas 2 -> 6",
        "spike: time until enough capacity was requested",
        "met in every phase",
    ):
        assert shown in printed


def test_decision_text_is_escaped(text: str) -> None:
    assert "</script> &" not in text
    moved, held = (lines_of(text)[f"decision: {what}"] for what in ("change", "no change"))
    (words,) = moved["text"]
    # Plotly interprets HTML tags, but only the line breaks are intended.
    assert unescape(words.replace("<br>", " ")) == f"WorkerBound, DemandRising: {SHORT_NAMES}"
    assert "<b>" not in words
    assert (moved["x"], moved["y"]) == ([25], [6])
    assert len(held["x"]) == END / 5 - 1


def test_lines_show_what_was_measured(text: str) -> None:
    lines = lines_of(text)
    asked, inside = lines["sent"], lines["in flight or queued"]
    assert (asked["y"][0], asked["y"][15]) == (5, 25)
    assert max(inside["y"]) > 50
    assert (lines["replicas"]["x"], lines["replicas"]["y"]) == ([0, 25, 34, 400, END], [2, 6, 6, 3, 3])
    assert lines["workers per pod"]["y"] == [6, 15, 15, 15]
    assert (lines["concurrency ceiling"]["x"], lines["concurrency ceiling"]["y"]) == ([420, END], [4, 4])
    assert (lines["latency p50"]["y"][0], lines["latency p95"]["y"][4]) == pytest.approx((0.95, 6.9))
    assert max(lines["total workers"]["y"]) == 90
    assert max(lines["runs over the wait target"]["y"]) == pytest.approx(40)
    assert lines["objective"]["y"][0] == pytest.approx(0.7 * 320)
    assert lines["limit"]["y"][0] == 320
    assert max(lines["highest pod"]["y"]) == 280
    assert (max(lines["failed calls"]["y"]), lines["failed calls"]["y"][0]) == (3, 0)
    assert max(lines["pods with an open or half-open breaker"]["y"]) == 6
    assert lines["cache per pod"]["y"] == [32, 20, 20, 20]
    assert lines["breaker: failure threshold (%)"]["y"] == [50, 50, 30, 30]


def test_a_run_without_the_operator_has_no_decisions_and_no_numbers() -> None:
    observed, records = a_world(), some_records()
    observed.records.clear()
    made = html(a_report(observed, records, operator_on=False), WANTED, observed, records)
    assert "without the operator" in made
    assert "HPA formula" not in lines_of(made)
    assert not any(name.startswith("decision") for name in lines_of(made))
    assert "<h2>Checks</h2>" not in made


def test_trace_description_is_shown_and_escaped() -> None:
    observed, records = a_world(), some_records()
    report = a_report(observed, records, script=Script(trace="<i>", notes=("trace <i>: played",)))
    assert "<p class=note>trace &lt;i&gt;: played</p>" in html(report, WANTED, observed, records)


def test_empty_timeline_is_drawn_without_data() -> None:
    observed = Observations()
    made = html(a_report(observed, [], operator_on=False), WANTED, observed, [])
    assert len(figures_of(made)) == 7
    assert set(lines_of(made)["sent"]["y"]) == {0}


def test_runs_in_the_system_are_those_sent_and_not_completed() -> None:
    clock = Clock(100, 106)
    runs = [Record(99, 103, "ok", 4, "p", 0), Record(101, 104, "ok", 3, "p", 0), Record(105, 130, "ok", 25, "p", 0)]
    assert timelines.in_system(clock, runs).y == (1, 2, 0)


def test_waits_have_gaps_without_requests() -> None:
    runs = [Record(101, 102, "ok", 1, "p", wait) for wait in (0.1, 0.2, 4.0, None)]
    high, late = timelines.waits(Clock(100, 110), runs, 0.95, 3.0, ())
    assert high.y == (4.0, None)
    assert late.y == (25.0, None)
