"""`agentscaler backtest` with an object in a real API server and its history in a real Prometheus."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner, Result

from agentscaler_cli.access import archive
from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from tests.support.signals.stage import NOW, STEP_SECONDS, StagedSeries

pytestmark = pytest.mark.xdist_group("simulate")

PATH = "/apis/agentscaler.dev/v1alpha1/namespaces/{}/agentdeployments"
NAMESPACE = "backtests"
HOUR = 3600.0
PODS = ("researcher-7d4b9c-ddddd", "researcher-7d4b9c-bbbbb", "researcher-7d4b9c-ccccc")
GAP = (HOUR, HOUR + 1800)
"""Seconds before now."""
UNTIL = datetime.fromtimestamp(NOW, UTC).isoformat()


@pytest.fixture(scope="module")
def server(cluster: ControlPlane) -> Iterator[Prometheus]:
    """Three hours of history with a gap of 30 minutes: three pods, 2 runs/s, 10 s per run."""
    cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}}).raise_for_status()
    create(cluster, "researcher", replicas={"min": 2, "max": 30})
    create(cluster, "unseen")
    stage = StagedSeries()
    for pod in PODS:
        for first, last in ((3 * HOUR, GAP[1]), (GAP[0], 0.0)):
            stage.agent(pod, NAMESPACE, rate=2 / 3, in_flight=7.0, errors=0.0, first=first, last=last)
    with Prometheus(scrape_interval_seconds=1) as running:
        running.backfill(stage.text)
        yield running


def create(cluster: ControlPlane, name: str, **tuning: Any) -> None:
    body = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": {
            "template": {
                "spec": {
                    "containers": [
                        {
                            "name": "agent",
                            "image": "example.com/agent:1",
                            "resources": {"limits": {"memory": "4Gi"}},
                        }
                    ]
                }
            },
            "tuning": tuning,
        },
    }
    cluster.request("POST", PATH.format(NAMESPACE), body).raise_for_status()


def backtest(cluster: ControlPlane, url: str, *arguments: object, name: str = "researcher") -> Result:
    common = ("--prometheus", url, "--until", UNTIL, "--scrape-seconds", STEP_SECONDS, "--seeds", 1)
    argv = ("backtest", f"{NAMESPACE}/{name}", "--kubeconfig", cluster.kubeconfig, *common, *arguments)
    return CliRunner().invoke(app, [str(word) for word in argv])


@pytest.mark.full
def test_backtest_compares_both_policies_and_marks_the_gap(
    cluster: ControlPlane, server: Prometheus, tmp_path: Path
) -> None:
    rows_file, report = tmp_path / "rows.json", tmp_path / "out.html"
    result = backtest(cluster, server.url, "--since", "3h", "--json", rows_file, "--report", report)
    assert result.exit_code == 0, result.output
    assert "2.5 of 3.0 hours have complete metrics" in result.stdout
    assert "8 runs at once: the limit that the pods report" in result.stdout
    assert result.stdout.count("Not simulated:") == 1
    assert "Routing: shared." in result.stdout
    assert "Their memory limit is 4096 MiB" in result.stdout
    rows = {row["policy"]: row for row in json.loads(rows_file.read_text())}
    assert list(rows) == ["recorded", "recorded-pods", "agentscaler", "hpa-inflight"]
    assert {row["trace"] for row in rows.values()} == {f"{NAMESPACE}/researcher"}
    happened = rows.pop("recorded")
    assert happened["replica_hours"] == pytest.approx(7.5, rel=0.01)
    assert happened["late_percent"] == pytest.approx(12)  # 80 % of the waits end within 1 s, and 98 % within 10 s.
    assert happened["failed_percent"] == pytest.approx(100 * 0.9 / 2.9, rel=0.01)  # Each pod rejects 0.3 runs/s.
    assert rows.pop("recorded-pods")["replica_hours"] == pytest.approx(7.5, rel=0.01)
    # Including rejected runs, the concurrency is 29 for 2.5 hours, for which the HPA uses six pods of 8 workers.
    assert rows["hpa-inflight"]["replica_hours"] == pytest.approx(15, rel=0.05)
    assert 2.5 * 29 / 8 < rows["agentscaler"]["replica_hours"] < 20
    assert rows["agentscaler"]["violation_percent"] < 1
    # Each span begins with the three overloaded pods of the history, and the HPA needs longer to add the others.
    assert rows["hpa-inflight"]["violation_percent"] < 2
    html = report.read_text()
    assert f"Backtest of {NAMESPACE}/researcher" in html
    assert "Not simulated:" in html
    figure = json.loads(html.split('class="figure">')[2].split("</script>")[0])
    (gap,) = figure["layout"]["shapes"]
    begin, end = (datetime.fromisoformat(gap[each]).replace(tzinfo=UTC).timestamp() for each in ("x0", "x1"))
    assert begin == pytest.approx(NOW - GAP[1], abs=180)
    assert end == pytest.approx(NOW - GAP[0], abs=180)


@pytest.mark.full
def test_routing_changes_the_simulated_waits(cluster: ControlPlane, server: Prometheus) -> None:
    late = {}
    for routing in ("shared", "random"):
        result = backtest(cluster, server.url, "--since", "50m", "--routing", routing, "--json", "-")
        assert result.exit_code == 0, result.output
        assert f"Routing: {routing}." in result.stderr
        row = next(row for row in json.loads(result.stdout) if row["policy"] == "hpa-inflight")
        late[row["routing"]] = row["late_percent"]
    assert late["random"] > late["shared"]


@pytest.mark.full
def test_a_changed_manifest_is_compared_with_the_current_one(
    cluster: ControlPlane, server: Prometheus, tmp_path: Path
) -> None:
    body = dict(cluster.get(f"{PATH.format(NAMESPACE)}/researcher"))
    body["spec"]["tuning"]["replicas"] |= {"min": 9, "max": 9}
    changed, rows_file = tmp_path / "nine.yaml", tmp_path / "rows.json"
    changed.write_text(yaml.safe_dump({key: body[key] for key in ("apiVersion", "kind", "metadata", "spec")}))
    result = backtest(cluster, server.url, "--since", "30m", "--with", changed, "--json", rows_file)
    assert result.exit_code == 0, result.output
    rows = {row["policy"]: row for row in json.loads(rows_file.read_text())}
    assert list(rows) == ["recorded", "recorded-pods", "agentscaler", "hpa-inflight", "nine.yaml"]
    assert rows["nine.yaml"]["replica_hours"] == pytest.approx(9 * 30 / 60, rel=0.1)
    assert rows["agentscaler"]["replica_hours"] < rows["nine.yaml"]["replica_hours"]


@pytest.mark.full
def test_schedule_applies_at_the_time_of_the_history(cluster: ControlPlane, server: Prometheus, tmp_path: Path) -> None:
    begin, end = (datetime.fromtimestamp(NOW - ago, UTC).strftime("%H:%M") for ago in (25 * 60, 5 * 60))
    spec = dict(cluster.get(f"{PATH.format(NAMESPACE)}/researcher")["spec"])
    schedule = {"start": begin, "end": end, "timeZone": "UTC", "min": 25, "max": 25}
    spec["tuning"] = {"replicas": {"min": 2, "max": 30, "schedules": [schedule]}}
    changed, rows_file = tmp_path / "scheduled.yaml", tmp_path / "rows.json"
    changed.write_text(yaml.safe_dump({"kind": "AgentDeployment", "metadata": {"name": "x"}, "spec": spec}))
    result = backtest(cluster, server.url, "--since", "50m", "--with", changed, "--json", rows_file)
    assert result.exit_code == 0, result.output
    hours = {row["policy"]: row["replica_hours"] for row in json.loads(rows_file.read_text())}
    assert hours["scheduled.yaml"] > hours["agentscaler"] + (25 - 9) * 20 / 60


@pytest.mark.full
def test_long_history_is_read_in_several_queries(
    cluster: ControlPlane, server: Prometheus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = [tmp_path / "whole.json", tmp_path / "parts.json"]
    for file, points in zip(files, (10_000, 7), strict=True):
        monkeypatch.setattr(archive, "POINTS_IN_QUERY", points)
        assert backtest(cluster, server.url, "--since", "3h", "--json", file).exit_code == 0
    assert files[0].read_text() == files[1].read_text()


def test_too_many_requests_are_refused_with_a_remedy(
    cluster: ControlPlane, server: Prometheus, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agentscaler.files.limits.MAX_REQUESTS", 5000)
    result = backtest(cluster, server.url, "--since", "3h")
    assert result.exit_code == 2
    assert "--since that is 2.2 times shorter" in result.stderr


def test_missing_history_error_says_what_to_check(cluster: ControlPlane, server: Prometheus) -> None:
    result = backtest(cluster, server.url, "--since", "1h", name="unseen")
    assert result.exit_code == 1
    assert f"Prometheus has no metrics for {NAMESPACE}/unseen" in result.stderr


def test_unreachable_server_is_named(cluster: ControlPlane, server: Prometheus) -> None:
    assert server.url
    result = backtest(cluster, "http://127.0.0.1:1", "--since", "1h")
    assert result.exit_code == 1
    assert "http://127.0.0.1:1" in result.stderr


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--connection-close"], "Add --routing pinned"),
        (["--since", "soon"], "30m to 31d"),
        (["--since", "1h", "--until", "tomorrow"], "2026-01-31T12:00:00Z"),
        (["--since", "1h", "--with", "/does/not/exist.yaml"], "exist.yaml"),
    ],
)
def test_invalid_input_exits_2_with_a_remedy(
    cluster: ControlPlane, server: Prometheus, arguments: list[str], expected: str
) -> None:
    result = backtest(cluster, server.url, *arguments)
    assert result.exit_code == 2, result.output
    assert expected in result.stderr


def test_missing_server_error_names_the_flag(cluster: ControlPlane, server: Prometheus) -> None:
    assert server.url
    arguments = ["backtest", f"{NAMESPACE}/researcher", "--kubeconfig", str(cluster.kubeconfig)]
    result = CliRunner().invoke(app, arguments)
    assert result.exit_code == 2
    assert "--prometheus URL" in result.stderr
