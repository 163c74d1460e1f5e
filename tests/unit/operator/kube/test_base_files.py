"""The users' base settings files, when their ConfigMap is missing, unreadable or not text."""

from __future__ import annotations

from agentscaler.kube.client.errors import Forbidden, Throttled
from agentscaler.kube.client.paths import access
from agentscaler.kube.read.base_files import base_file, files_of
from agentscaler.kube.watch.cache import View
from agentscaler.kube.watch.store import project
from tests.support.api.corpus import owned

METADATA = {"uid": "u", "namespace": "ns", "name": "one", "generation": 1, "resourceVersion": "1"}
RECORD = project({"metadata": METADATA, "spec": owned(framework="aiecs", delivery={"baseConfigMap": {"name": "mine"}})})
ACCESS = access("GET", "/api/v1/namespaces/ns/configmaps")
THROTTLED = Throttled("try later", access=ACCESS)


def test_config_map_is_missing_only_if_the_watch_works() -> None:
    missing = base_file(RECORD, View((), loaded=True, error=None))
    assert (missing.unread, "does not exist" in missing.missing) == (False, True)
    for loaded in (True, False):
        unknown = base_file(RECORD, View((), loaded=loaded, error=THROTTLED))
        assert (unknown.text, unknown.unread) == (None, True)
        assert unknown.missing == "ConfigMap mine cannot be read: try later."


def test_failed_watch_keeps_the_last_content() -> None:
    files = files_of({"data": {"aiecs.env": "known"}})
    assert base_file(RECORD, View((files,), loaded=True, error=THROTTLED)).text == "known"


def test_missing_permission_is_reported_at_once() -> None:
    assert not base_file(RECORD, View((), loaded=False, error=Forbidden("no", access=ACCESS))).unread


def test_file_that_is_not_utf8_is_reported() -> None:
    """kubectl stores a file that a Windows editor saved as UTF-16 in binaryData."""
    files = files_of({"binaryData": {"aiecs.env": "/v9BAA=="}})
    found = base_file(RECORD, View((files,), loaded=True, error=None))
    assert found.text is None
    assert found.missing == (
        "Key aiecs.env of ConfigMap mine is not UTF-8 text. Save the file as UTF-8 and add it again."
    )
