"""The page of the rules for the replica count follows the code, and no rule can be left out."""

import re

import pytest

from agentscaler.api import crd
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.constraints.guards import priority
from agentscaler.core.constraints.remedies import REMEDIES
from agentscaler.core.sizing import other_needs
from agentscaler.core.sizing.rules import Rule
from hack import api_reference, rules_reference


def labels(section):
    text = rules_reference.generate().partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return re.findall(r"(?m)^\| `(\S+)` \|", text)


def test_every_constraint_is_listed_with_its_reason():
    rows = re.findall(r"(?m)^\| `(\S+)` \|.*?\| \[(\w+)\]", rules_reference.generate())
    assert set(rows) >= {(cause.label, cause.reason) for cause in Cause}


def test_the_page_has_the_order_of_the_code(monkeypatch):
    assert labels("Needs")[-1] == "pile-up"
    assert labels("Guards")[-5:] == ["minimum", "maximum", "schedule", "hpa-minimum", "hpa-maximum"]
    monkeypatch.setattr(other_needs, "NEEDS", other_needs.NEEDS[::-1])
    monkeypatch.setattr(priority, "GUARDS", priority.GUARDS[::-1])
    assert labels("Needs")[-1] == "objective"
    assert labels("Guards")[:5] == ["hpa-minimum", "hpa-maximum", "minimum", "maximum", "schedule"]


def test_a_guard_without_a_purpose_fails_the_check(monkeypatch):
    def undescribed(_ctx):
        yield Constraint(Cause.MINIMUM, min=1)

    monkeypatch.setattr(priority, "GUARDS", (*priority.GUARDS, undescribed))
    with pytest.raises(ValueError, match="undescribed needs a docstring"):
        rules_reference.generate()


def test_a_cause_without_a_remedy_fails_the_check(monkeypatch):
    monkeypatch.delitem(REMEDIES, Cause.ROLLOUT)
    with pytest.raises(ValueError, match="ROLLOUT has no remedy"):
        rules_reference.generate()


def test_a_rule_or_a_cause_that_no_stage_lists_fails_the_check(monkeypatch):
    monkeypatch.setattr(other_needs, "NEEDS", other_needs.NEEDS[:-1])
    monkeypatch.setattr(priority, "GUARDS", priority.GUARDS[:-1])
    with pytest.raises(ValueError, match=r"lists Rule\.PILE_UP, Cause\.HPA_MINIMUM"):
        rules_reference.generate()


def test_remedies_name_only_fields_that_exist():
    spec = crd.render()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    leaves = [f"{path.replace('[]', '')}." for path, _ in api_reference.leaves(spec, "spec")]
    remedies = " ".join([*REMEDIES.values(), *(rule.remedy for rule in Rule)]).format(setting="replicas")
    named = set(re.findall(r"spec\.[\w.]*\w", remedies))
    assert len(named) > 20
    assert {field for field in named if not any(leaf.startswith(f"{field}.") for leaf in leaves)} == set()
