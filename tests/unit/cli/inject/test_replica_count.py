"""`agentscaler inject` leaves the replica count to the operator, and replaces no pod for that."""

import json

import pytest

from agentscaler.files.yaml_files import documents
from tests.support.inject.filter import injected, run
from tests.support.inject.manifests import CHART, CONFIG, DEPLOYMENT, agent_deployment

NO_SETTINGS = "workers: {mode: Recommend}, cache: {mode: Recommend}, circuitBreaker: {mode: 'Off'}"


def autoscaler(kind: str = "HorizontalPodAutoscaler", target: str = "web") -> str:
    return f"---\nkind: {kind}\nmetadata: {{name: h}}\nspec: {{scaleTargetRef: {{kind: Deployment, name: {target}}}}}\n"


def in_mode(mode: str, more: str = "") -> str:
    return agent_deployment(f"tuning: {{replicas: {{mode: '{mode}'}}, {NO_SETTINGS}}}, {more}")


def test_without_a_gate_only_replicas_and_the_hpa_disappear() -> None:
    others = autoscaler(target="other") + in_mode("Auto")
    result = run(autoscaler() + CHART + others)
    assert documents(result.stdout) == documents(CHART.replace("  replicas: 3\n", "") + others)
    assert CONFIG in result.stdout


@pytest.mark.parametrize("mode", ["Recommend", "Off"])
@pytest.mark.parametrize("kind", ["HorizontalPodAutoscaler", "ScaledObject"])
def test_autoscaler_stays_unless_the_operator_scales(mode: str, kind: str) -> None:
    assert autoscaler(kind) in run(CHART + autoscaler(kind) + in_mode(mode)).stdout


def test_scaled_object_is_paused_because_its_deletion_can_reset_the_count() -> None:
    found = injected(CHART + autoscaler("ScaledObject") + in_mode("Auto"))
    assert found["ScaledObject"]["metadata"]["annotations"] == {"autoscaling.keda.sh/paused": "true"}


def test_each_file_counts_if_the_option_is_repeated(tmp_path) -> None:
    (tmp_path / "web.yaml").write_text(in_mode("Auto"))
    (tmp_path / "queue.yaml").write_text(in_mode("Auto").replace("web", "queue").replace("scaler}", "other}"))
    manifests = DEPLOYMENT + autoscaler() + (DEPLOYMENT + autoscaler()).replace("web", "queue")
    result = run(manifests, *(f"--agent-deployment={tmp_path}/{name}.yaml" for name in ("web", "queue")))
    assert [(each["kind"], "replicas" in each["spec"]) for each in documents(result.stdout)] == [
        ("Deployment", False)
    ] * 2


@pytest.mark.parametrize(
    ("content", "remedy"),
    [
        (in_mode("Auto").replace("{name: scaler}", "{name: scaler, namespace: staging}"), "--namespace staging"),
        (in_mode("Auto").removeprefix("---\n") * 2, "separate them with a line `---`"),
        (in_mode("Auto").replace("name: web", "name: api"), "whose scaleTargetRef names one of these: Deployment"),
    ],
    ids=["other namespace", "joined files", "other workload"],
)
def test_a_file_that_does_not_fit_changes_nothing(content: str, remedy: str, tmp_path) -> None:
    (file := tmp_path / "agd.yaml").write_text(content)
    (deployment,) = documents(DEPLOYMENT)
    deployment["metadata"]["namespace"] = "production"
    result = run(json.dumps(deployment), f"--agent-deployment={file}")
    assert (result.exit_code, result.stdout) == (2, "")
    assert remedy in result.stderr


def test_hpa_is_removed_from_a_list() -> None:
    items = documents(DEPLOYMENT + autoscaler() + in_mode("Auto"))
    assert set(injected(json.dumps({"kind": "List", "items": items}))) == {"Deployment", "AgentDeployment"}


@pytest.mark.parametrize(
    "options",
    [
        in_mode("Auto", "framework: aiecs"),
        in_mode("Auto").replace("workers: {mode: Recommend}", "workers: {mode: Auto}"),
        in_mode("Auto").replace("workers: {mode: Recommend}", "workers: {mode: Recommend, initial: 4}"),
    ],
    ids=["framework", "tuned", "stated"],
)
def test_agent_for_which_the_operator_has_values_still_gets_its_settings(options: str) -> None:
    pod = injected(CHART + options)["Deployment"]["spec"]["template"]["spec"]
    assert pod["volumes"][0]["configMap"]["name"] == "scaler-settings"


@pytest.mark.parametrize(
    ("others", "keeps"),
    [
        (in_mode("Recommend", "gate: {}"), True),
        (in_mode("Recommend") + autoscaler(), False),
        (in_mode("Recommend").replace("scaler}", "scaler, annotations: {agentscaler.dev/autoscaler: x}}"), False),
        (in_mode("Off"), False),
        (in_mode("Auto"), False),
    ],
    ids=["dry run", "with an autoscaler", "with an autoscaler elsewhere", "off", "auto"],
)
def test_replicas_stay_only_if_nothing_else_sets_the_count(others: str, keeps: bool) -> None:
    assert ("replicas" in injected(CHART + others)["Deployment"]["spec"]) is keeps


@pytest.mark.parametrize(("minimum", "warns"), [(3, False), (6, True)])
def test_dry_run_warns_about_a_count_below_the_minimum(minimum: int, warns: bool) -> None:
    result = run(CHART + in_mode("Recommend").replace("'Recommend'", f"Recommend, min: {minimum}"))
    assert ("to 3, below the minimum" in result.stderr) is warns


@pytest.mark.parametrize(("metadata", "exit_code"), [("{name: other, uid: a}", 0), ("{name: other}", 2)])
def test_only_an_export_from_the_cluster_may_name_workloads_of_other_releases(metadata: str, exit_code: int) -> None:
    other = in_mode("Auto").replace("name: web", "name: api").replace("{name: scaler}", metadata)
    assert run(CHART + in_mode("Auto") + other).exit_code == exit_code
    assert run(CHART + other).exit_code == 2


@pytest.mark.parametrize(("status", "exit_code"), [("", 2), ("status: {gate: {image: 'operator:1'}}\n", 0)])
def test_an_export_gets_no_gate_before_the_operator_has_reported_its_image(status: str, exit_code: int) -> None:
    exported = in_mode("Auto", "gate: {}").replace("{name: scaler}", "{name: scaler, uid: a}") + status
    assert run(CHART + exported).exit_code == exit_code
