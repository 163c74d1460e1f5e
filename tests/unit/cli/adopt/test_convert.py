"""`agentscaler adopt -f`."""

import json
from typing import Any

import pytest
from typer.testing import CliRunner, Result

from agentscaler.catalog.demand import BUILT_IN
from agentscaler.files.yaml_files import documents, dumped
from agentscaler_cli.adopt.convert import without_autoscaler
from agentscaler_cli.commands import app
from agentscaler_cli.workload.model import AUTOSCALER_ANNOTATION
from tests.support.adopt.manifests import BEHAVIOR, CPU, QUEUES, REDIS, TARGET, Body, cron, hpa, scaled_object, trigger

WEEKDAYS = ["Mon", "Tue", "Wed", "Thu", "Fri"]


def run(*objects: Any) -> Result:
    return CliRunner().invoke(app, ["adopt", "-f", "-"], input="---\n".join(map(dumped, objects)))


def adopted(*objects: Any) -> tuple[Body, str]:
    """Return `tuning.replicas` of the only result, and its comments and warnings as one line."""
    result = run(*objects)
    assert result.exit_code == 0, result.stderr
    (body,) = documents(result.stdout)
    comments = " ".join(line.lstrip("# ") for line in result.stdout.splitlines() if line.startswith("#"))
    return body["spec"]["tuning"]["replicas"], " ".join(f"{comments} {result.stderr}".split())


def test_hpa_becomes_a_dry_run_with_its_bounds_and_behavior() -> None:
    result = run(hpa(behavior=BEHAVIOR, metrics=[CPU]) | {"metadata": {"name": "h", "namespace": "shop"}})
    (body,) = documents(result.stdout)
    dry = {"mode": "Recommend"}
    replicas = {**dry, "min": 2, "max": 9, "behavior": BEHAVIOR}
    tuning = {"replicas": replicas, "workers": dry, "cache": dry, "circuitBreaker": dry}
    assert body["metadata"] == {
        "name": "web",
        "namespace": "shop",
        "annotations": {AUTOSCALER_ANNOTATION: "HorizontalPodAutoscaler/h"},
    }
    assert body["spec"] == {"scaleTargetRef": TARGET, "tuning": tuning}
    assert "# Not carried over: spec.metrics[0] (Resource cpu): " in result.stdout
    assert "spec.metrics[0] (Resource cpu)" in result.stderr


def test_the_minimum_is_stated_even_if_the_source_has_none() -> None:
    """Without a stated minimum, the operator would never go below the pods that it finds."""
    for source in (hpa(minReplicas=None), scaled_object(trigger("cpu", value="50"))):
        assert adopted(source)[0]["min"] == 1
    stopped = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": 0}}
    assert without_autoscaler(stopped).replicas["min"] == 1


def test_v1_hpa_has_its_behavior_and_metrics_in_annotations() -> None:
    behavior = {"ScaleUp": None, "ScaleDown": {"StabilizationWindowSeconds": 60, "SelectPolicy": None}}
    metrics = [{"type": "Pods", "pods": {"metricName": "runs"}}]
    source = hpa("v1", targetCPUUtilizationPercentage=50)
    source["metadata"]["annotations"] = {
        "autoscaling.alpha.kubernetes.io/behavior": json.dumps(behavior),
        "autoscaling.alpha.kubernetes.io/metrics": json.dumps(metrics),
    }
    replicas, comments = adopted(source)
    assert replicas["behavior"] == {"scaleDown": {"stabilizationWindowSeconds": 60}}
    assert "targetCPUUtilizationPercentage (50)" in comments
    assert "(Pods runs)" in comments


def test_invalid_value_is_reported_and_the_rest_is_kept() -> None:
    behavior = {"scaleUp": {"tolerance": 0.05, "stabilizationWindowSeconds": 9999}}
    replicas, comments = adopted(hpa("v2beta2", maxReplicas=5000, behavior=behavior, future=1))
    assert replicas == {"mode": "Recommend", "min": 2, "max": 1000, "behavior": {"scaleUp": {"tolerance": "0.05"}}}
    for origin in ("spec.maxReplicas: 5000", "spec.behavior.scaleUp.stabilizationWindowSeconds:", "spec.future:"):
        assert origin in comments


@pytest.mark.parametrize(("source", "demand"), QUEUES, ids=lambda each: each.get("type", ""))
def test_queue_trigger_uses_built_in_templates_and_scales_to_zero(source: Body, demand: Body) -> None:
    result = run(scaled_object(source))
    replicas = documents(result.stdout)[0]["spec"]["tuning"]["replicas"]
    assert replicas == {"mode": "Recommend", "min": 0, "max": 100, "externalDemand": demand}
    assert ("not carried over" in result.stderr, "hunter2" in result.output) == (False, False)
    for template in (BUILT_IN[demand[key]] for key in ("template", "runningTemplate") if key in demand):
        assert all(f"${{{name}}}" in template.promql for name in demand["parameters"])


@pytest.mark.parametrize(
    ("lost", "remedy"),
    [
        (trigger("prometheus", query="up"), "define a demand template"),
        (trigger("rabbitmq", queueName="q", mode="MessageRate", value="5"), "Only the length of a single queue"),
        (trigger("aws-sqs-queue", queueURLFromEnv="URL"), "has no queueURL"),
        (trigger("aws-sqs-queue", queueURL="${QUEUE_URL}"), "Replace the placeholder"),
        (REDIS | {"metricType": "Value"}, "not per pod"),
        (trigger("redis", listName="q", listLength="many"), "targetPerReplica must be above 0"),
        (cron("0 6 1 * *", "0 9 1 * *"), "depends on the date"),
        (cron("0 25 * * *", "0 9 * * *"), "not a valid cron expression"),
        (cron("0 6 * * *", "0 6 * * *"), "coincide"),
        (cron("30 * * * *", "45 * * * *"), "needs 24 schedules"),
        (cron("0 6 * * *", "0 9 * * *", zone="Mars/Olympus"), "time zone Mars/Olympus is unknown"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_trigger_without_an_equivalent_is_named_and_prevents_scale_to_zero(lost: Body, remedy: str) -> None:
    replicas, comments = adopted(scaled_object(lost, QUEUES[3][0]))
    assert (replicas["min"], replicas["externalDemand"], "schedules" in replicas) == (1, QUEUES[3][1], False)
    assert f"spec.triggers[0] ({lost['type']}): " in comments
    assert remedy in comments


def test_scaled_object_settings_are_carried_over_or_named() -> None:
    source = scaled_object(
        trigger("redis", listName="jobs", activationListLength="3"),
        QUEUES[3][0],
        minReplicaCount=2,
        pollingInterval=20,
        cooldownPeriod=60,
        idleReplicaCount=0,
        fallback={"failureThreshold": 3, "replicas": 6},
        advanced={"horizontalPodAutoscalerConfig": {"behavior": BEHAVIOR}, "restoreToOriginalReplicaCount": True},
    )
    source["metadata"]["annotations"] = {
        f"autoscaling.keda.sh/{name}": "true" for name in ("paused", "paused-scale-in")
    }
    replicas, comments = adopted(source)
    assert (replicas["min"], replicas["behavior"], replicas["fallback"]) == (2, BEHAVIOR, source["spec"]["fallback"])
    spec = documents(run(source).stdout)[0]["spec"]
    assert (spec["tuning"]["intervalSeconds"], spec["pausedScaleIn"], "paused" in spec) == (20, True, False)
    names = ("activationListLength", "follows one queue", "cooldownPeriod", "idleReplicaCount", "restoreTo", "/paused:")
    assert [name for name in names if name not in comments] == []


@pytest.mark.parametrize(
    ("start", "end", "expected"),
    [
        ("0 6 * * *", "30 20 * * *", [(None, "06:00", "20:30")]),
        ("0 9 * * 1-5", "0 17 ? * MON-FRI", [(WEEKDAYS, "09:00", "17:00")]),
        ("0 22 * * 0", "0 6 * * 1", [(["Sun"], "22:00", "06:00")]),
        ("0 22 * * 6,7", "0 0 * * 0,1", [(["Sat", "Sun"], "22:00", "24:00")]),
        ("0 0/12 * * *", "0 1,13 * * *", [(None, "00:00", "01:00"), (None, "12:00", "13:00")]),
        (
            "0 8 * * 1",
            "0 18 * * 5",
            [(["Mon"], "08:00", "24:00"), (WEEKDAYS[1:4], "00:00", "24:00"), (["Fri"], "00:00", "18:00")],
        ),
        # KEDA stays active from Friday to Sunday, because the next end always comes before the next start.
        (
            "0 9 * * 1-5",
            "0 17 * * *",
            [
                (WEEKDAYS[:4], "09:00", "17:00"),
                (["Fri"], "09:00", "24:00"),
                (["Sat"], "00:00", "24:00"),
                (["Sun"], "00:00", "17:00"),
            ],
        ),
    ],
)
def test_cron_trigger_becomes_schedules(start: str, end: str, expected: list[tuple[Any, str, str]]) -> None:
    schedules = adopted(scaled_object(cron(start, end), minReplicaCount=1))[0]["schedules"]
    assert [(each.get("days"), each["start"], each["end"]) for each in schedules] == expected
    assert {(each["timeZone"], each["min"]) for each in schedules} == {("Europe/Berlin", 4)}


def test_desired_replicas_stay_within_the_bounds() -> None:
    triggers = (cron("0 6 * * *", "0 7 * * *", "1"), cron("0 8 * * *", "0 9 * * *", "50"))
    schedules = adopted(scaled_object(*triggers, minReplicaCount=2, maxReplicaCount=5))[0]["schedules"]
    assert [each["min"] for each in schedules] == [2, 5]


def test_cron_alone_scales_to_zero_outside_its_windows() -> None:
    replicas, _ = adopted(scaled_object(cron("0 6 * * *", "0 20 * * *")))
    assert replicas["schedules"][1:] == [{"name": "idle", "start": "00:00", "end": "24:00", "min": 0}]


@pytest.mark.parametrize(("source", "can_stay_stopped"), [(trigger("prometheus", query="up"), True), (REDIS, False)])
def test_a_zero_that_would_count_as_a_manual_stop_is_mentioned(source: Body, can_stay_stopped: bool) -> None:
    assert ("counts as stopped by hand" in adopted(scaled_object(source))[1]) is can_stay_stopped


def test_lists_and_documents_give_one_result_per_workload() -> None:
    generated = hpa() | {"metadata": {"name": "keda-hpa-web-so", "labels": {"scaledobject.keda.sh/name": "web-so"}}}
    stateful = {"metadata": {"name": "s"}, "spec": hpa(scaleTargetRef=TARGET | {"kind": "StatefulSet"})["spec"]}
    result = run(
        {"kind": "List", "items": [generated, scaled_object(REDIS), {"kind": "Service"}]},
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscalerList", "items": [stateful]},
        hpa(),
    )
    found = [(each["metadata"]["name"], each["spec"]["scaleTargetRef"]["kind"]) for each in documents(result.stdout)]
    assert found == [("web", "Deployment"), ("web-2", "StatefulSet")]
    assert "HorizontalPodAutoscaler web-hpa: It scales the same workload" in result.stderr


@pytest.mark.parametrize("breaking", ["\n", "\r", "\x85", "\u2028", "\x1b[2J\n"])
def test_text_of_the_user_stays_in_its_comment(breaking: str) -> None:
    text = f"x{breaking}---{breaking}kind: Secret"
    result = run(scaled_object({"type": text, "name": text}, **{text: 1}) | {"metadata": {"name": text}})
    assert [each["kind"] for each in documents(result.stdout)] == ["AgentDeployment"]
    assert all(line.isprintable() for line in result.output.split("\n"))


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ({"kind": "ScaledJob"}, "expected a HorizontalPodAutoscaler or a ScaledObject, but found ScaledJob"),
        (hpa(scaleTargetRef={}), "HorizontalPodAutoscaler web-hpa has no spec.scaleTargetRef.name"),
        (hpa(scaleTargetRef={"name": "{{ .Name }}"}), "spec.scaleTargetRef.name: the name must be a DNS subdomain"),
        (hpa(scaleTargetRef=TARGET | {"kind": "AgentDeployment"}), "already scales AgentDeployment web"),
        (scaled_object(triggers={"type": "cron"}), "ScaledObject web-so: spec.triggers must be a list"),
    ],
    ids=lambda each: each[:25] if isinstance(each, str) else "",
)
def test_bad_input_prints_the_remedy_and_no_manifest(source: Body, message: str) -> None:
    result = run(source)
    assert (result.exit_code, result.stdout) == (2, "")
    assert message in result.stderr


def test_manifest_has_one_comment_on_its_source_and_one_for_each_omission() -> None:
    result = run(scaled_object(REDIS, advanced={"restoreToOriginalReplicaCount": True}))
    comments = " ".join(line for line in result.stdout.splitlines() if line.startswith("#"))
    assert comments.startswith("# Converted from ScaledObject web-so. # Not carried over: spec.advanced.restoreTo")
    assert comments.count("Not carried over") == 1
    assert ("Have Prometheus" in comments, "Have Prometheus" in result.stderr) == (False, True)


@pytest.mark.parametrize(("up", "expected"), [("Disabled", None), ("Max", "Disabled")])
def test_a_disabled_hpa_does_not_disable_the_operator(up: str, expected: str | None) -> None:
    replicas, _ = adopted(hpa(behavior={"scaleUp": {"selectPolicy": up}, "scaleDown": {"selectPolicy": "Disabled"}}))
    assert replicas.get("behavior", {}).get("scaleDown", {}).get("selectPolicy") == expected


def test_an_hpa_that_only_scales_in_does_not_keep_the_operator_from_scaling_out() -> None:
    replicas, comments = adopted(hpa(behavior={"scaleUp": {"selectPolicy": "Disabled"}}))
    assert ("behavior" in replicas, "spec.pausedScaleOut" in comments) == (False, True)


def with_volume(mode: str, replicas: int) -> list[Body]:
    pod = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
    workload = {**TARGET, "metadata": {"name": "web"}, "spec": {"replicas": replicas, "template": {"spec": pod}}}
    return [workload, {"kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": {"accessModes": [mode]}}]


@pytest.mark.parametrize(
    ("mode", "replicas", "autoscaler", "bounds"),
    [
        ("ReadWriteOnce", 1, None, (1, 1)),
        ("ReadWriteOnce", 1, hpa(), (2, 2)),
        ("ReadWriteOnce", 3, hpa(), (2, 3)),
        ("ReadWriteOnce", 0, scaled_object(REDIS), (0, 1)),
        ("ReadWriteOncePod", 3, hpa(), (1, 1)),
        ("ReadWriteMany", 3, hpa(), (2, 9)),
    ],
)
def test_a_volume_for_one_node_keeps_the_workload_from_growing(mode, replicas, autoscaler, bounds) -> None:
    found, _ = adopted(*with_volume(mode, replicas), *filter(None, [autoscaler]))
    assert (found["min"], found["max"]) == bounds


def test_a_schedule_cannot_exceed_the_bound_of_a_volume() -> None:
    found, _ = adopted(*with_volume("ReadWriteOnce", 1), scaled_object(cron("0 6 * * *", "0 7 * * *")))
    assert [each["min"] for each in found["schedules"]] == [1, 0]


def test_labels_are_copied_without_those_for_which_a_tool_would_prune_the_object() -> None:
    pruning = ("app.kubernetes.io/instance", "argocd.argoproj.io/instance", "kustomize.toolkit.fluxcd.io/name")
    labels = {"team": "a", "helm.sh/chart": "web-1", **dict.fromkeys(pruning, "shop")}
    result = run(
        {**TARGET, "metadata": {"name": "web", "labels": labels}}, hpa(), {**TARGET, "metadata": {"name": "b"}}
    )
    assert documents(result.stdout)[0]["metadata"]["labels"] == {"team": "a"}
    assert "Left out: Deployment b." in result.stderr


def test_gauge_of_the_pods_points_to_the_override() -> None:
    _, comments = adopted(scaled_object(trigger("prometheus", query="sum(chats_open)", threshold="4")))
    assert "spec.signals.overrides.inFlight" in comments


@pytest.mark.parametrize("target", [{"name": "web"}, {"deployment": "web"}])
def test_http_scaled_object_keeps_its_bounds_and_a_pod(target: Body) -> None:
    spec = {"hosts": ["web.example"], "scaleTargetRef": target | {"service": "web"}, "replicas": {"min": 0, "max": 3}}
    replicas, comments = adopted({"kind": "HTTPScaledObject", "metadata": {"name": "front"}, "spec": spec})
    assert replicas == {"mode": "Recommend", "min": 1, "max": 3}
    assert "first route the requests directly to your Service" in comments
