"""When the users' base settings files are read, and whether the server's cache may serve them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from agentscaler.kube.client.errors import KubeError, Throttled
from agentscaler.kube.client.paths import access
from agentscaler.kube.read.base_files import MAX_READS_PER_PASS, PACE_SECONDS, BaseFiles
from agentscaler.kube.watch.store import AgentDeploymentRecord, project
from tests.api_corpus import owned


class Api:
    """A fake API client that records each read and its resource version."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, str]] = []
        self.error: KubeError | None = None

    async def list(
        self, path: str, *, resource_version: str, field_selector: str, keep: Callable[[dict[str, Any]], Any]
    ) -> list[Any]:
        assert path == "/api/v1/namespaces/ns/configmaps"
        name = field_selector.removeprefix("metadata.name=")
        self.asked.append((name, resource_version))
        if self.error is not None:
            raise self.error
        metadata = {"namespace": "ns", "name": name}
        if name == "utf-16":
            return [keep({"metadata": metadata, "binaryData": {"aiecs.env": "/v9BAA=="}})]
        return [keep({"metadata": metadata, "data": {"aiecs.env": name}})] if name != "gone" else []

    def names(self) -> tuple[str, ...]:
        """Return the names that were read since the last call."""
        names, self.asked = tuple(name for name, _ in self.asked), []
        return names


def based_on(name: str) -> AgentDeploymentRecord:
    metadata = {"uid": name, "namespace": "ns", "name": name, "generation": 1, "resourceVersion": "1"}
    return project({"metadata": metadata, "spec": owned(framework="aiecs", delivery={"baseConfigMap": {"name": name}})})


async def test_new_base_is_read_bypassing_the_server_cache() -> None:
    api = Api()
    base_files = BaseFiles(api)  # type: ignore[arg-type]  # it only lists
    first, second = based_on("first"), based_on("second")
    await base_files.refresh([first], clock=0.0)
    await base_files.refresh([first], clock=PACE_SECONDS - 1)
    await base_files.refresh([first], clock=PACE_SECONDS)
    await base_files.refresh([first, second], clock=PACE_SECONDS + 1)
    assert api.asked == [("first", ""), ("first", "0"), ("second", "")], "periodic rereads may use the server's cache"
    found = base_files.of(second)
    assert found is not None
    assert found.text == "second"


async def test_many_bases_are_refreshed_in_rotation() -> None:
    api = Api()
    base_files = BaseFiles(api)  # type: ignore[arg-type]  # it only lists
    records = [based_on(f"b{number:02}") for number in range(2 * MAX_READS_PER_PASS)]
    await base_files.refresh(records, clock=0.0)
    assert len(api.names()) == 2 * MAX_READS_PER_PASS, "unknown files are all read at once"
    await base_files.refresh(records, clock=PACE_SECONDS)
    first = api.names()
    await base_files.refresh(records, clock=PACE_SECONDS + 5)
    assert (len(first), len({*first, *api.names()})) == (MAX_READS_PER_PASS, 2 * MAX_READS_PER_PASS)


async def test_failed_read_keeps_the_last_content_or_reports_the_error() -> None:
    api = Api()
    base_files = BaseFiles(api)  # type: ignore[arg-type]  # it only lists
    known, new, gone = based_on("known"), based_on("new"), based_on("gone")
    await base_files.refresh([known, gone], clock=0.0)
    missing = base_files.of(gone)
    assert missing is not None
    assert (missing.unread, "does not exist" in missing.missing) == (False, True)
    api.error = Throttled("try later", access=access("GET", "/api/v1/namespaces/ns/configmaps"))
    await base_files.refresh([known, new], clock=PACE_SECONDS)
    seen, unseen = base_files.of(known), base_files.of(new)
    assert seen is not None
    assert unseen is not None
    assert (seen.text, unseen.text, unseen.unread) == ("known", None, True)
    assert unseen.missing == "ConfigMap new cannot be read: try later."


async def test_file_that_is_not_utf8_is_reported() -> None:
    """kubectl stores a file that a Windows editor saved as UTF-16 in binaryData."""
    base_files = BaseFiles(Api())  # type: ignore[arg-type]  # it only lists
    record = based_on("utf-16")
    await base_files.refresh([record], clock=0.0)
    found = base_files.of(record)
    assert found is not None
    assert found.text is None
    assert found.missing == (
        "Key aiecs.env of ConfigMap utf-16 is not UTF-8 text. Save the file as UTF-8 and add it again."
    )
