"""Which ends of pods show that the agent exits on SIGTERM."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.controller.observe.pod_exits import watch_exits
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.kube.read.live_state import LiveState, PodFacts

DRAINING = PodFacts(
    uid="1",
    name="agent-1",
    created_at=0.0,
    ready_at=None,
    restarts=frozenset(),
    ready=False,
    terminating=True,
    current=True,
    stuck=None,
    deletion_cost=None,
    template_hash="abc",
    was_ready=True,
    deleted_at=1000.0,
    deletion_grace_seconds=600.0,
)
EMPTY = LiveState(pods_known=True)


def revision_after(pod, later=EMPTY, now=1010.0):
    progress = WriteProgress()
    watch_exits(LiveState(pods=(pod,), pods_known=True), progress, 1001.0)
    watch_exits(later, progress, now)
    return progress.template.exiting_revision


def test_pod_that_ends_before_its_deadline_has_exited():
    assert (revision_after(DRAINING), revision_after(DRAINING, now=1595.0)) == ("abc", "")


@pytest.mark.parametrize(
    "facts",
    [
        {"was_ready": False},
        {"restarts": frozenset({"agent"})},
        {"terminating": False, "ready": True},
        {"deletion_grace_seconds": 0.0},
        {"has_readiness_gate": True},
    ],
    ids=str,
)
def test_pod_without_a_running_agent_or_a_whole_period_shows_nothing(facts):
    assert revision_after(replace(DRAINING, **facts)) == ""


@pytest.mark.parametrize("later", [LiveState(), LiveState(pods_known=True, unread="The API server is down.")])
def test_pod_that_is_only_out_of_sight_has_not_exited(later):
    assert revision_after(DRAINING, later) == ""
