"""The YAML examples in docs/ are accepted by the code that reads them.

A block is one of: complete manifests, a fragment with `spec` or a container's `env` as its only key, chart values
(first line `# values.yaml`), or a Prometheus configuration (first line `# prometheus.yml`).
"""

from __future__ import annotations

import json
from typing import Any

import jsonschema
import pytest

from agentscaler.api.crd import KIND
from agentscaler.files.yaml_files import documents
from agentscaler_cli.terminal.manifest import policy_of
from tests.support import ROOT
from tests.support.docs_examples import EXAMPLES

VALUES_SCHEMA = json.loads((ROOT / "charts" / "agentscaler" / "values.schema.json").read_text())
CONTAINER = {"name": "agent", "image": "agent"}


VALUES = [place for place, text in EXAMPLES.items() if text.startswith("# values.yaml\n")]
SCRAPE_CONFIGS = [place for place, text in EXAMPLES.items() if text.startswith("# prometheus.yml\n")]
GATEWAYS = [place for place, text in EXAMPLES.items() if text.startswith("# litellm.yaml\n")]
# The scenario of the migration tutorial passes these values to Helm.
AGENT_VALUES = [place for place, text in EXAMPLES.items() if text.startswith("# support-values.yaml\n")]
MANIFESTS = [place for place in EXAMPLES if place not in VALUES + SCRAPE_CONFIGS + GATEWAYS + AGENT_VALUES]


def completed(document: dict[str, Any]) -> dict[str, Any]:
    """Turn a fragment into a manifest."""
    if set(document) == {"env"}:
        return {"kind": KIND, "spec": {"template": {"spec": {"containers": [CONTAINER | document]}}}}
    if set(document) == {"spec"} and "scaleTargetRef" in document["spec"]:
        return {"kind": KIND, **document}
    if set(document) == {"spec"}:
        return {"kind": KIND, "spec": {"template": {"spec": {"containers": [CONTAINER]}}} | document["spec"]}
    return document


@pytest.mark.parametrize("place", MANIFESTS)
def test_agent_deployments_are_valid(place: str) -> None:
    for document in documents(EXAMPLES[place]):
        manifest = completed(document)
        assert "kind" in manifest, "Start the block with `spec:`, `# values.yaml` or `# prometheus.yml`."
        if manifest["kind"] == KIND:
            policy_of(manifest)


@pytest.mark.parametrize("place", VALUES)
def test_chart_values_are_valid(place: str) -> None:
    (values,) = documents(EXAMPLES[place])
    jsonschema.validate(values, VALUES_SCHEMA)
    for name, server in values.get("prometheus", {}).items():
        # Helm accepts a server without a URL, but the operator then never becomes ready.
        assert name == "main", "The installation guide names the server `main`."
        assert "url" in server


@pytest.mark.parametrize("place", SCRAPE_CONFIGS)
def test_scrape_jobs_set_an_interval(place: str) -> None:
    (config,) = documents(EXAMPLES[place])
    assert {job.get("scrape_interval") for job in config["scrape_configs"]} == {"5s"}


@pytest.mark.parametrize("place", GATEWAYS)
def test_gateway_falls_back_to_models_that_it_lists(place: str) -> None:
    (config,) = documents(EXAMPLES[place])
    (fallbacks,) = config["router_settings"]["fallbacks"]
    used = {name for model, backups in fallbacks.items() for name in (model, *backups)}
    assert used == {each["model_name"] for each in config["model_list"]}


def test_every_kind_of_example_is_found() -> None:
    assert all((MANIFESTS, VALUES, SCRAPE_CONFIGS))
