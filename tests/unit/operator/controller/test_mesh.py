"""The DrainAtRisk condition of pods into which Istio or Linkerd has injected a proxy."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.controller.status.gate import DRAIN_AT_RISK, mesh_advice
from agentscaler.kube.read.mesh import mesh_proxy
from tests.support.sidecar.pods import gated, pod

GRACE_SECONDS = 100
POLICY = "LINKERD2_PROXY_INBOUND_DEFAULT_POLICY"


def proxy(mesh: str, hook: list[str] | None = None, **env: str) -> dict[str, Any]:
    made = {"name": f"{mesh}-proxy", "env": [{"name": name, "value": value} for name, value in env.items()]}
    return made | ({"lifecycle": {"preStop": {"exec": {"command": hook}}}} if hook else {})


def injected(container: dict[str, Any], *, native: bool = False, skipped: str = "") -> Condition:
    spec = gated(pod())
    spec["initContainers" if native else "containers"].insert(0, container)
    metadata = {"annotations": {"config.linkerd.io/skip-inbound-ports": skipped}}
    found = mesh_proxy({"metadata": metadata, "spec": spec}, GRACE_SECONDS)
    assert found is not None
    return DRAIN_AT_RISK[found]


def test_no_condition_without_a_mesh_or_without_a_gate() -> None:
    for spec in (gated(pod()), {"containers": [*pod()["containers"], proxy("istio")]}):
        assert mesh_proxy({"metadata": {}, "spec": spec}, GRACE_SECONDS) is None


@pytest.mark.parametrize(
    ("mesh", "remedy"), [("istio", "sidecar.istio.io/nativeSidecar"), ("linkerd", "proxy-enable-native-sidecar")]
)
def test_regular_proxy_is_reported_until_it_is_a_native_sidecar(mesh: str, remedy: str) -> None:
    found = injected(proxy(mesh))
    assert (found.status, found.reason) == (True, Reason.MESH_PROXY_STOPS_FIRST)
    assert remedy in found.message
    assert injected(proxy(mesh), native=True).status is False


@pytest.mark.parametrize(
    ("container", "at_risk"),
    [
        (proxy("istio", PROXY_CONFIG="{}\n"), True),
        (proxy("istio", PROXY_CONFIG='{"terminationDrainDuration":"30s"}\n'), True),
        (proxy("istio", PROXY_CONFIG='{"terminationDrainDuration":"95s"}\n'), False),
        (proxy("istio", EXIT_ON_ZERO_ACTIVE_CONNECTIONS="true"), False),
        (proxy("istio", ["/wait-for-agent.sh"]), False),
        (proxy("linkerd", ["/bin/sleep", "10"]), True),
        (proxy("linkerd", ["/bin/sleep", "100"]), False),
    ],
)
def test_regular_proxy_that_waits_for_the_grace_period_is_accepted(container: dict[str, Any], *, at_risk: bool) -> None:
    assert injected(container).status is at_risk


@pytest.mark.parametrize(
    ("policy", "skipped", "reason"),
    [
        ("all-unauthenticated", "", Reason.MESH_PROXY_WAITS),
        ("deny", "", Reason.MESH_BLOCKS_HOOK),
        ("all-authenticated", "1509,http,", Reason.MESH_BLOCKS_HOOK),
        ("all-authenticated", "25, 15091", Reason.MESH_PROXY_WAITS),
        ("cluster-authenticated", "15090-15099", Reason.MESH_PROXY_WAITS),
    ],
)
def test_linkerd_policy_that_rejects_the_kubelet_is_reported(policy: str, skipped: str, reason: Reason) -> None:
    assert injected(proxy("linkerd", None, **{POLICY: policy}), native=True, skipped=skipped).reason is reason


@pytest.mark.parametrize(
    ("ignored", "reason"),
    [("4190,4191,4567,4568", Reason.MESH_BLOCKS_HOOK), ("4190,4191,15091", Reason.MESH_PROXY_WAITS)],
)
def test_ports_that_the_whole_mesh_skips_need_no_annotation(ignored: str, reason: Reason) -> None:
    spec = gated(pod())
    args = ["--inbound-ports-to-ignore", ignored, "--outbound-ports-to-ignore", "15091"]
    spec["initContainers"][:0] = [{"name": "linkerd-init", "args": args}, proxy("linkerd", None, **{POLICY: "deny"})]
    found = mesh_proxy({"metadata": {}, "spec": spec}, GRACE_SECONDS)
    assert found is not None
    assert DRAIN_AT_RISK[found].reason is reason


def test_linkerd_policy_does_not_matter_to_a_worker_which_has_no_hook() -> None:
    spec = gated(pod(), inbound=False, providers=["openai"])
    spec["initContainers"].insert(0, proxy("linkerd", None, **{POLICY: "deny"}))
    found = mesh_proxy({"metadata": {}, "spec": spec}, GRACE_SECONDS)
    assert found is not None
    assert DRAIN_AT_RISK[found].reason is Reason.MESH_PROXY_WAITS


def test_failed_scrapes_in_a_mesh_name_the_annotation_that_exempts_the_port() -> None:
    down = Condition(ConditionType.METRICS_AVAILABLE, False, Reason.TARGETS_DOWN, "All targets are down.")
    fresh = Condition(ConditionType.METRICS_AVAILABLE, True, Reason.SIGNALS_FRESH, "")
    (advised,) = mesh_advice([down, fresh])
    assert (advised.status, advised.reason) == (False, Reason.TARGETS_DOWN)
    assert all(each in advised.message for each in (down.message, "15091", "excludeInboundPorts"))
