"""The Helm release: installation as in the README, rejected values, upgrade and uninstallation."""

from __future__ import annotations

import re
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from e2e.support.release import alone, checkout, git, left_of_the_release, refused, releases
from e2e.support.shell import blocks, type_in
from e2e.support.steps import change, wait_pods, wait_ready
from e2e.support.targets import adopting, foreign, pods_in, revision, wait
from harness.administrator import is_true
from harness.kind import images, operator, workload
from harness.kind.cluster import PROMETHEUS_URL
from harness.kind.images import ROOT
from harness.kind.stages import say, stage

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/agentdeployments.agentscaler.dev"
PLACEHOLDERS = {"PROMETHEUS_URL": PROMETHEUS_URL, "--set image.repository=REGISTRY/agentscaler ": ""}
"""The README's placeholders and their replacements. The node already has the image."""
POD_MONITORS = re.compile(r"--set \S*podMonitor\S*")
"""The README's options that need the Prometheus Operator, which this cluster lacks. The suite `tutorials` has it."""
FIRST = "assistant"
"""The name of the README's first AgentDeployment."""
SMALL = {"template": workload.agent_pod(), "tuning": {"replicas": {"min": 2, "max": 3}}}


def commands() -> list[str]:
    """Return the README's commands that install the chart, create the first object and edit it."""
    install, first, edit = (each for each in blocks("README.md", "console") if each.startswith(("$ helm", "$ kubectl")))
    text = POD_MONITORS.sub("", install + first + edit).replace("\\\n", "")
    for placeholder, here in PLACEHOLDERS.items():
        assert placeholder in text
        text = text.replace(placeholder, here)
    return [line.removeprefix("$ ") for line in text.splitlines()]


@pytest.fixture(scope="module")
def bare(cluster: KindCluster) -> Iterator[KindCluster]:
    """A cluster without a release."""
    with alone(cluster):
        yield cluster


# The scenarios of this module run in order, and each starts with the release that the previous one left.


def test_readme_commands_install_the_chart_and_make_the_first_object_ready(bare: KindCluster) -> None:
    try:
        output = "".join(type_in(bare, line) for line in commands())
        assert re.search(r"Phase:\s+Succeeded", output)
        assert len(operator.operator_pods(bare)) == 1
        wait_ready(bare, "default", FIRST, 1)
        assert bare.agent_deployment("default", FIRST)["spec"]["tuning"]["replicas"] == {"min": 1, "max": 20}

        # Uninstalling removes the operator, but not the workloads.
        before = bare.deployment("default", FIRST)["spec"], pods_in(bare, "default")
        operator.uninstall(bare)
        wait(lambda: left_of_the_release(bare) == [], "the removal of the release")
        assert bare.agent_deployment("default", FIRST)["spec"]
        assert bare.get(CRD)["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
        assert (bare.deployment("default", FIRST)["spec"], pods_in(bare, "default")) == before
        assert len(bare.ready_pods_of("default", FIRST)) == 1
    finally:
        bare.kubectl("delete", "agd", FIRST, "--namespace=default", "--ignore-not-found", "--wait=false")


def test_invalid_values_are_rejected_by_name_before_anything_is_created(bare: KindCluster) -> None:
    install = ("install", operator.RELEASE, operator.CHART, "--namespace", operator.NAMESPACE)
    assert "tickSeconds" in refused(bare, *install, values={"settings": {"tickSeconds": "fast"}})
    assert "promtheus" in refused(bare, *install, values={"promtheus": {}})
    assert "url" in refused(bare, *install, values={"prometheus": {"main": {"url": "prometheus:9090"}}})
    assert left_of_the_release(bare) == []
    assert releases(bare) == []


@contextmanager
def previous() -> Iterator[Path]:
    """Yield the source tree of the previous version: the last tag, or else the last but one change to shipped files.

    In a clone without that history, yield the current tree.
    """

    def one(*args: str) -> str:
        return git(*args).decode().strip()

    shipped = ("--", "charts", "operator", "gate", "cli", "Dockerfile")
    last = one("log", "-1", "--format=%H", *shipped)
    found = one("describe", "--tags", "--abbrev=0", "HEAD~1") or one("log", "-1", "--format=%H", f"{last}~1", *shipped)
    with checkout(found) as tree:
        if tree is not None and (tree / "charts").exists():
            say(f"upgrade: from {found}")
            yield tree
        else:
            say("upgrade: the history has no chart before this one; from the present version to itself")
            yield ROOT


def test_upgrade_from_the_previous_version_causes_no_rollout(bare: KindCluster) -> None:
    cluster = bare
    with cluster.namespace("upgrade") as namespace, previous() as tree:
        made, theirs, adopter = "researcher", "theirs", "adopter"
        with stage("image of the previous version"):
            image = images.build_operator(cluster.engine, tree)
        before = f"{images.OPERATOR}:previous"  # a different tag, even if the content is the same
        cluster.engine.docker("tag", image, before)
        cluster.load_images(before)
        chart = tree / "charts" / "agentscaler"
        operator.install(cluster, chart=chart, over={"image": {"tag": "previous"}})
        (old,) = operator.operator_pods(cluster)
        cluster.apply(
            workload.in_namespace(
                namespace,
                workload.agent_deployment(made, **SMALL),
                foreign(theirs, settings_of=adopter),
                adopting(adopter, theirs, tuning=SMALL["tuning"]),
            )
        )
        wait_ready(cluster, namespace, made, 2)
        wait(lambda: is_true(cluster.agent_deployment(namespace, adopter), "Ready"), adopter)
        wait_pods(cluster, namespace, f"app={theirs}", 2)  # The object is also Ready with only one of them.
        pods = pods_in(cluster, namespace)
        revisions = {name: revision(cluster, namespace, name) for name in (made, theirs)}
        assert len(pods) == 4

        operator.install(cluster)
        (new,) = operator.operator_pods(cluster)
        assert new != old
        # A change that the new operator applies proves that it has reconciled both objects.
        for name in (made, adopter):
            change(cluster, namespace, name, {"tuning": {"replicas": {"min": 3}}})
        wait_ready(cluster, namespace, made, 3)
        wait_pods(cluster, namespace, f"app={theirs}", 3)
        assert pods <= pods_in(cluster, namespace)
        assert {name: revision(cluster, namespace, name) for name in (made, theirs)} == revisions
        assert [release["status"] for release in releases(cluster)] == ["deployed"]
