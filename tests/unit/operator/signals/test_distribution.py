"""The distribution of run durations in a response that several namespaces share."""

from __future__ import annotations

import pytest

from agentscaler.signals.evaluation import distribution

pytestmark = pytest.mark.varies


def test_bound_that_is_not_a_number_affects_only_its_object() -> None:
    buckets = {"odd": {"500ms": 1, "1": 2, "+Inf": 4}, "ordinary": {"1": 2, "+Inf": 4}}
    rows = [
        {"metric": {"namespace": namespace, "obj": "a", "signal": distribution.ROW, "le": le}, "value": [0, str(count)]}
        for namespace, counts in buckets.items()
        for le, count in counts.items()
    ]
    assert distribution.parse(rows, "namespace") == {("ordinary", "a"): ((1.0, 0.5),)}
