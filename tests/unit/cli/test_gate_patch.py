"""Warnings of `agentscaler gate --patch`."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler_cli.subcommands.adoption.gate_patch import patch_warnings


def deployment(annotations: dict[str, str] | None = None, **pod: Any) -> dict[str, Any]:
    return {"metadata": {"annotations": annotations}, "spec": {"template": {"spec": pod}}}


@pytest.mark.parametrize(("pod", "seconds"), [({}, 30), ({"terminationGracePeriodSeconds": 0}, 0)])
def test_short_grace_period_warns(pod: dict[str, int], seconds: int) -> None:
    (warning,) = patch_warnings(deployment(**pod))
    assert f"terminationGracePeriodSeconds is {seconds}," in warning


def test_helm_managed_deployment_warns() -> None:
    (warning,) = patch_warnings(deployment({"meta.helm.sh/release-name": "shop"}, terminationGracePeriodSeconds=600))
    assert "Helm release shop" in warning


def test_plain_deployment_with_a_long_grace_period_has_no_warning() -> None:
    assert list(patch_warnings(deployment(terminationGracePeriodSeconds=600))) == []
