"""Validation by the models. tests/component/operator/api/test_crd.py sends the same corpus to a real API server."""

from __future__ import annotations

from typing import get_args

import pytest
from pydantic import ValidationError

from agentscaler.api import values
from agentscaler.api.conditions import ConditionType
from agentscaler.api.spec import SpecError, parse_spec
from agentscaler.api.status import AgentDeploymentStatus, SignalStatus
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import Mode
from tests.support.api.corpus import CASES, Case, owned, tuned


@pytest.mark.parametrize("case", [case for case in CASES if case.refused is None], ids=lambda case: case.name)
def test_valid_spec_parses(case: Case) -> None:
    read = parse_spec(case.spec)
    assert read.model_dump(by_alias=True, exclude_unset=True, mode="json") == case.spec


@pytest.mark.parametrize("case", [case for case in CASES if case.refused is not None], ids=lambda case: case.name)
def test_invalid_spec_error_names_the_field_and_the_fix(case: Case) -> None:
    assert case.refused is not None
    with pytest.raises(SpecError) as rejection:
        parse_spec(case.spec)
    assert case.refused in str(rejection.value)


def test_names_of_corpus_cases_are_unique() -> None:
    assert len({case.name for case in CASES}) == len(CASES)


def test_all_errors_are_reported_together() -> None:
    with pytest.raises(SpecError) as rejection:
        parse_spec(owned(replicas=-1, tuning={"workers": {"min": 0}}, paws=True))
    assert str(rejection.value) == (
        "spec.replicas: Input should be greater than or equal to 0; "
        "spec.tuning.workers.min: Input should be greater than or equal to 1; "
        "spec.paws: Extra inputs are not permitted: remove it or correct its name"
    )


def test_error_path_includes_the_list_index() -> None:
    policies = [{"type": "Pods", "value": 1, "periodSeconds": 1}, {"type": "Pods", "value": 1, "periodSeconds": 0}]
    with pytest.raises(SpecError, match=r"spec\.tuning\.replicas\.behavior\.scaleUp\.policies\[1\]\.periodSeconds"):
        parse_spec(tuned(replicas={"behavior": {"scaleUp": {"policies": policies}}}))


def test_spec_is_immutable() -> None:
    spec = parse_spec(owned())
    with pytest.raises(ValidationError, match="frozen"):
        spec.replicas = 2  # type: ignore[misc]  # that is the point


def test_template_round_trips_unchanged() -> None:
    template = {
        "metadata": {"labels": {}, "creationTimestamp": None, "finalizers": ["a"]},
        "spec": {"containers": [{"name": "a", "snake_case": 1, "env": [{"name": "A"}]}], "hostNetwork": False},
    }
    spec = parse_spec({"template": template})
    assert spec.template is not None
    assert spec.template.model_dump(mode="json", by_alias=True, exclude_unset=True) == template


def test_api_enums_match_core_enums() -> None:
    assert set(get_args(values.Mode)) == {mode.value for mode in Mode}
    assert set(get_args(SignalStatus.model_fields["health"].annotation)) == {health.value for health in Health}


def test_status_model_rejects_fields_that_the_crd_would_prune() -> None:
    with pytest.raises(ValidationError, match="desired"):
        AgentDeploymentStatus.model_validate({"desired": 1})


def test_status_allows_all_condition_types_at_once() -> None:
    conditions = [
        {
            "type": each.value,
            "status": "Unknown",
            "reason": "Available",
            "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        }
        for each in ConditionType
    ]
    status = AgentDeploymentStatus.model_validate({"conditions": conditions})
    assert status.conditions is not None
    assert len(status.conditions) == len(ConditionType)
