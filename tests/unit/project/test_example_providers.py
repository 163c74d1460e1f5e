"""No example leaves the operator to guess where prompts go."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from agentscaler.sidecar.egress import assumed_variables, route_through_gate
from tests.support import ROOT
from tests.support.docs_examples import EXAMPLES

TEXTS = EXAMPLES | {each.name: each.read_text() for each in sorted((ROOT / "examples").glob("*.yaml"))}


def tutorial_template(name: str) -> dict[str, Any]:
    """Return the pod template of the Deployment that a tutorial adopts."""
    deployment = next(yaml.safe_load_all((ROOT / "examples" / "tutorial" / f"{name}.yaml").read_text()))
    return deployment["spec"]["template"]


@pytest.mark.parametrize("place", [place for place, text in TEXTS.items() if "providers: [" in text])
def test_an_example_with_providers_states_their_urls(place: str) -> None:
    (spec,) = (each["spec"] for each in yaml.safe_load_all(TEXTS[place]) if "gate" in each.get("spec", ()))
    template = spec["template"] if "template" in spec else tutorial_template(spec["scaleTargetRef"]["name"])
    agent = template["spec"]["containers"][0]
    assert assumed_variables(route_through_gate(agent, spec["gate"]["providers"]).args) == ()
