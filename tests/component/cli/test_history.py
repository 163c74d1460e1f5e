"""`agentscaler history` on a real API server, with and without the operator."""

from __future__ import annotations

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from typing import Any

import pytest
from typer.testing import CliRunner, Result

from agentscaler.stored.decision_records import to_json
from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from tests.support.cli.invocation import PATH, create
from tests.support.cli.records import record
from tests.support.core.worlds import START

CHANGES = [
    {
        "at": "2026-01-01T00:05:00Z",
        "reason": "Demand",
        "summary": "replicas 2 -> 5: more runs",
        "from": {"replicas": 2},
        "to": {"replicas": 5},
    },
    {
        "at": "2026-01-01T00:00:00Z",
        "reason": "Burst",
        "summary": "workers 4 -> 9: all are busy",
        "from": {"workers": 4},
        "to": {"workers": 9},
    },
]


class Operator(BaseHTTPRequestHandler):
    """A fake of the operator's /records endpoint."""

    def do_GET(self) -> None:
        body = json.dumps({"records": [to_json(record(START))]}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  (its name in the base class)
        """Suppress the access log."""


@pytest.fixture
def operator() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Operator) as server:
        thread = Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def history(cluster: ControlPlane, namespace: str, *arguments: str) -> Result:
    argv = ["history", "one", "-n", namespace, "--kubeconfig", str(cluster.kubeconfig), *arguments]
    return CliRunner().invoke(app, argv)


def create_with_changes(cluster: ControlPlane, namespace: str, changes: list[dict[str, Any]]) -> None:
    create(cluster, namespace, "one")
    cluster.request(
        "PATCH",
        f"{PATH.format(namespace)}/one/status",
        {"status": {"records": changes}},
        "application/merge-patch+json",
    ).raise_for_status()


def test_history_falls_back_to_status_oldest_first(cluster: ControlPlane, namespace: str) -> None:
    create_with_changes(cluster, namespace, CHANGES)
    result = history(cluster, namespace)
    assert result.exit_code == 0, result.output
    lines = result.stdout.splitlines()
    assert lines[0].startswith("From status only")
    assert "4 -> 9" in lines[-2]
    assert "2 -> 5" in lines[-1]
    assert "replicas 2 -> 5: more runs" in lines[-1]


def test_operator_records_are_merged_with_status_records(cluster: ControlPlane, namespace: str, operator: str) -> None:
    create_with_changes(cluster, namespace, CHANGES)
    result = history(cluster, namespace, "--operator-url", operator, "-o", "json")
    assert result.exit_code == 0, result.output
    entries = json.loads(result.stdout)
    assert [(each["source"], each["reason"]) for each in entries][1:] == [("status", "Burst"), ("status", "Demand")]
    assert entries[0]["source"] == "operator"
    assert entries[0]["forecast_runs"] == record().decision.demand_runs


def test_object_without_decisions_prints_a_notice(cluster: ControlPlane, namespace: str) -> None:
    create_with_changes(cluster, namespace, [])
    result = history(cluster, namespace)
    assert result.exit_code == 0
    assert f"No decisions for {namespace}/one yet." in result.stdout
