"""Fixtures for tests on a real API server and a real Prometheus."""

from __future__ import annotations

from contextlib import nullcontext
from itertools import chain, count
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from aiohttp import ClientSession, TCPConnector, web

from agentscaler.api import crd
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from harness.upstream import Upstream
from tests.support.agents.stage import TIME_SCALE
from tests.support.controller.stage import Stage
from tests.support.kube.targets_stage import World
from tests.support.kube.watch_stage import abort_closing_connections
from tests.support.signals.fake import Fake
from tests.support.unread_responses import no_unread_responses

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

HERE = Path(__file__).parent
_numbers = count(1)
WITHOUT_CLUSTER = "servers"
"""A value of the marker `xdist_group`. These tests start one server after another, and need no control plane."""
LONGEST_FIRST = (
    "prometheus-faults",
    "faults",
    "bare",
    "lease",
    "shards",
    "agents",
    "kill",
    "control-plane",
    "trouble",
    "process",
    "simulate",
)
"""Other groups that take a minute or more. Started last, they would leave the other workers idle.

The tests of `bare` share a control plane without the CRDs.
"""
LAST_SHARE = 0.15
"""The share of the ungrouped tests that keeps workers busy while the last groups finish."""


def pytest_itemcollected(item: pytest.Item) -> None:
    # xdist reads the groups before `pytest_collection_modifyitems` is called here, so they are set earlier.
    if HERE in item.path.parents:
        item.add_marker(pytest.mark.component)
        if not item.get_closest_marker("xdist_group"):  # the tests of a file stay together because they share fixtures
            item.add_marker(pytest.mark.xdist_group(f"{item.path.parent.name}.{item.path.stem}"))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Order the tests so that all CPUs stay busy, and control planes, which use CPU time even when idle, start late.

    Groups mostly wait for processes, and ungrouped tests mostly compute. `make test` makes xdist keep this order. By
    default, xdist starts with the groups that have the most tests.
    """
    groups: dict[str, list[pytest.Item]] = {name: [] for name in (WITHOUT_CLUSTER, *LONGEST_FIRST)}
    free: list[pytest.Item] = []
    for item in items:
        group = item.get_closest_marker("xdist_group")
        (groups.setdefault(group.args[0], []) if group else free).append(item)
    first = groups.pop(WITHOUT_CLUSTER)
    split = round((1 - LAST_SHARE) * len(free))
    items[:] = chain(first, free[:split], *groups.values(), free[split:])


@pytest.fixture(autouse=True)
def _responses(request: pytest.FixtureRequest) -> Iterator[None]:
    """Check the tests that send HTTP requests themselves. Other tests have watches that outlive them."""
    with no_unread_responses() if request.node.get_closest_marker("sends_requests") else nullcontext():
        yield


@pytest.fixture(scope="module")
def provider() -> Iterator[Upstream]:
    """A fake model provider that all agents of a module share."""
    with Upstream(time_scale=TIME_SCALE) as started:
        yield started


@pytest.fixture
def upstream(provider: Upstream) -> Upstream:
    """The fake model provider, reset to its initial state."""
    provider.reset()
    return provider


@pytest.fixture
async def session() -> AsyncIterator[ClientSession]:
    """An HTTP session without a connection limit."""
    async with ClientSession(connector=TCPConnector(limit=0)) as started:
        yield started


@pytest.fixture(scope="session")
def cluster() -> Iterator[ControlPlane]:
    """A control plane with the CRDs, shared by the whole session. Isolate each test with ``namespace``."""
    with ControlPlane(pod_startup_seconds=0) as control_plane:
        control_plane.install_crds()
        yield control_plane


@pytest.fixture(scope="session")
def _bare() -> Iterator[ControlPlane]:
    with ControlPlane(pod_startup_seconds=0, service_account_admission=True) as control_plane:
        yield control_plane


@pytest.fixture
def bare(_bare: ControlPlane) -> Iterator[ControlPlane]:
    """A control plane without the CRDs, whose pods get ServiceAccounts and tokens as in a real cluster."""
    yield _bare
    kinds = "clusterroles,clusterrolebindings,crds"
    _bare.kubectl("delete", kinds, "--selector=app.kubernetes.io/part-of=agentscaler", "--ignore-not-found")
    _bare.kubectl("delete", "crds", crd.NAME, "--ignore-not-found")


@pytest.fixture
def namespace(cluster: ControlPlane) -> Iterator[str]:
    """A new namespace. Afterwards, its workloads are deleted without waiting.

    The namespace itself is kept, because deleting one costs the controllers about sixty requests.
    """
    name = f"test-{next(_numbers)}"
    created = cluster.request(
        "POST", "/api/v1/namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
    )
    created.raise_for_status()
    yield name
    for resource in (AGENT_DEPLOYMENTS, DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS):
        cluster.request("DELETE", resource.path(name))


@pytest.fixture
def prometheus() -> Iterator[Prometheus]:
    """A Prometheus without targets. Add series with ``backfill()``."""
    with Prometheus(scrape_interval_seconds=1) as server:
        yield server


@pytest.fixture
async def stage(cluster: ControlPlane, namespace: str) -> AsyncIterator[Stage]:
    """A namespace whose reconcile passes the test runs. The tests in operator/app override this fixture."""
    stage = Stage(cluster, namespace)
    yield stage
    await stage.loop._observer.close()
    stage.close()
    await abort_closing_connections()


@pytest.fixture
async def api(cluster: ControlPlane) -> AsyncIterator[KubeApi]:
    """The operator's API client, with administrator permissions."""
    api = KubeApi(load_configuration(str(cluster.kubeconfig)))
    yield api
    api.close()
    await abort_closing_connections()


@pytest.fixture
async def world(cluster: ControlPlane, api: KubeApi, namespace: str) -> AsyncIterator[World]:
    """A namespace whose objects the test creates and `Targets` reads."""
    world = World(cluster, api, namespace)
    yield world
    world.targets.close()


@pytest.fixture
async def fake() -> AsyncIterator[Fake]:
    """A fake Prometheus whose responses the test controls."""
    server_ = Fake()
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", server_.handle)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    server_.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield server_
    await runner.cleanup()
