"""An observation in which a failed query is bridged must not allow a reduction."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.estimators.demand import queue
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.signals.evaluation.continuity import Continuity
from tests.support.core.queue_worker import worker
from tests.support.core.worlds import START

pytestmark = pytest.mark.varies


def empty_queue(now, of_pods):
    signals = dict.fromkeys(REQUIRED, Signal(None, of_pods))
    demand = dict.fromkeys((SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING), Signal(0.0, Health.FRESH, now))
    return Observation(now, signals | demand)


def test_failed_query_of_pods_that_had_no_series_leaves_the_demand_a_lower_bound():
    """The pods may have begun to report runs, so the queue alone must not allow a scale-in."""
    continuity = Continuity()
    assert queue.is_known(worker(), continuity.complete(empty_queue(START, Health.EMPTY)))
    bridged = continuity.bridged(empty_queue(START + 15, Health.ERROR), REQUIRED)
    assert queue.has_lower_bound(worker(), bridged)
    assert not queue.is_known(worker(), bridged)
    assert queue.is_known(worker(), continuity.complete(empty_queue(START + 30, Health.EMPTY)))


def test_single_response_without_series_is_bridged_and_a_second_is_reported():
    def lacking(now):
        return replace(empty_queue(now, Health.EMPTY), problems=(("SignalsEmpty", "Check the metric names."),))

    busy = Observation(START, dict.fromkeys(REQUIRED, Signal(4.0, Health.FRESH, START)))
    continuity = Continuity()
    continuity.complete(busy)
    first = continuity.without_gap(lacking(START + 15), REQUIRED, pods_left=False)
    assert (first.problems, first.at_least(SignalName.IN_FLIGHT), first.value(SignalName.IN_FLIGHT)) == ((), 4.0, None)
    assert continuity.without_gap(lacking(START + 30), REQUIRED, pods_left=False) == lacking(START + 30)
    continuity.complete(busy)
    assert continuity.without_gap(lacking(START + 15), REQUIRED, pods_left=True) == lacking(START + 15)


def test_single_response_that_lacks_some_of_the_series_reports_no_problem():
    busy = Observation(START, dict.fromkeys(REQUIRED, Signal(4.0, Health.FRESH, START)))
    for lost in sorted(REQUIRED):
        continuity = Continuity()
        continuity.complete(busy)
        signals = {**busy.signals, lost: Signal(None, Health.EMPTY)}
        half = Observation(START + 15, signals, problems=(("SignalsEmpty", "Check the metric names."),))
        seen = continuity.without_gap(half, REQUIRED, pods_left=False)
        assert (seen.problems, seen.at_least(lost), seen.value(lost)) == ((), 4.0, None)
