"""Without the CRD, the operator and the CLI print the command that installs it, and that command works."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.chart.world import CRD
from tests.support.process.process import SLOW_SECONDS, running

pytestmark = pytest.mark.xdist_group("bare")

REMEDY = "agentscaler crds | kubectl apply --server-side -f -"


def test_operator_exits_without_the_crd(bare: ControlPlane, tmp_path: Path) -> None:
    with running(tmp_path, bare.kubeconfig) as operator:
        assert operator.exit_code() == 1
        assert REMEDY in operator.logged("cannot start")["error"]


def test_cli_prints_a_working_install_command(bare: ControlPlane) -> None:
    for command in (["status"], ["status", "x"], ["explain", "x"]):
        result = CliRunner().invoke(app, [*command, "--kubeconfig", str(bare.kubeconfig)])
        assert result.exit_code == 1
        assert REMEDY in result.stderr
    assert bare.request("GET", CRD).status_code == 404
    bare.apply(CliRunner().invoke(app, ["crds"]).stdout)
    assert bare.request("GET", CRD).ok


def test_operator_exits_when_the_crd_is_deleted(bare: ControlPlane, tmp_path: Path) -> None:
    bare.install_crds()
    with running(tmp_path, bare.kubeconfig) as operator:
        wait_until(lambda: operator.get("/readyz").ok, SLOW_SECONDS, "readiness")
        bare.request("DELETE", CRD).raise_for_status()
        assert operator.exit_code() == 1
        error = operator.logged("exiting after a fatal error")["error"]
    assert REMEDY in error
    assert "deleted while the operator was running" in error
