"""No manifest, trace or decision log ends in a traceback. Each seed damages valid files in its own ways."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from contextlib import suppress
from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import pytest
from typer.testing import CliRunner

from agentscaler.files.yaml_files import documents, dumped
from agentscaler.stored.decision_records import to_json
from agentscaler_cli.commands import app
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.workload import draw
from agentscaler_cli.simulate.traces.trace import TraceError, read
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.manifest import policy_of, read_manifest
from benchmarks.commands import inputs
from tests.support.cli.records import record
from tests.support.effort import seed_cases

CASES_PER_SEED = 50
VALUES = [None, True, 0, -1, 0.5, 1e308, 10**30, "", "x", "-1", "é\n", "\ud800", [], [None], [[1]], {}, {"a": None}]
SNIPPETS = [
    *("", "\n", "\r", "\t", " ", "\u00a0", "\ufeff", "\x00", ",", ";", '"', "'", ":", "-", "[", "{", "#", "\n---\n"),
    *("&a ", "*a", "<<: ", "? ", "!!binary ", "!!set ", "!!timestamp ", "!!int ", "!x ", ".nan", "nan", "inf", "1e308"),
    *("1e-300", "9" * 30, "0x" + "f" * 4000, "2026-13-01", "0001-01-01T00:00+23:00", "\\ud800"),
]
AROUND_A_SERVICE = """---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: queue, namespace: shop, labels: {a: b}, annotations: {a: b}}
spec:
  scaleTargetRef: {name: web}
  minReplicaCount: 1
  fallback: {failureThreshold: 3, replicas: 4}
  advanced:
    horizontalPodAutoscalerConfig: {behavior: {scaleUp: {policies: [{type: Pods, value: 4, periodSeconds: 60}]}}}
  triggers:
    - {type: cron, metadata: {timezone: Europe/Berlin, start: 0 8 * * 1-5, end: 0 18 * * 1-5, desiredReplicas: "4"}}
    - {type: redis, metadata: {listName: celery, listLength: "5"}}
    - {type: prometheus, metadata: {query: "sum(rate(http_requests_total[1m]))", threshold: "5"}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec: {podSelector: {}, ingress: [{ports: [{port: 8000}]}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, annotations: {nginx.ingress.kubernetes.io/affinity: cookie}}
spec: {defaultBackend: {service: {name: web, port: {name: http}}}}
"""
MANIFESTS = documents(inputs.service("web") + inputs.agent_deployment("web") + AROUND_A_SERVICE)
SERIES = {
    "metric": {"__name__": "requests_total"},
    "values": [[1_793_696_400 + 60 * at, str(at * 9)] for at in range(4)],
}
TRACES = [
    "t_seconds,rps,rate_weighted_cv,latency_ms\n0,1,2,500\n60,2,1,600\n120,1,0,700\n",
    'Export\n\nTime;Load\n2026-01-31 12:00:00;"1,5 req/s"\n2026-01-31 12:01:00;2 req/s\n',
    "t_ms,input_tokens,prefix_tokens,output_tokens,session_instance,block_ranges\n0,90,9,9,1,0 4-7\n9,80,0,5,2,1\n",
    "sess,llm_s,tool_s,user_gap_s\n1,2,3,0\n1,4,1,9\n2,5,0,0\n",
    inputs.k6(2),
    "".join(inputs.locust(1).splitlines(keepends=True)[:7]),
]


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


def with_wrong_values(value: Any, draws: Random) -> Any:
    value = deepcopy(value)
    for _ in range(draws.choice((1, 1, 3))):
        holder, key = draws.choice(list(places(value)) or [([0], 0)])
        if draws.random() < 0.15:
            del holder[key]
        else:
            holder[key] = deepcopy(draws.choice(VALUES))
    return value


def with_wrong_text(text: str, draws: Random) -> bytes:
    for _ in range(draws.choice((1, 1, 3))):
        starts = [at + 1 for at, character in enumerate(text) if character in " ,;\n"]
        at = draws.choice(starts) if starts and draws.random() < 0.7 else draws.randrange(len(text) + 1)
        text = text[:at] + draws.choice(SNIPPETS) + text[at + draws.choice((0, 1, 1, 9)) :]
    content = text.encode(draws.choice(("utf-8", "utf-8", "utf-8", "utf-16")))
    content = gzip.compress(content) if draws.random() < 0.1 else content
    return content[: draws.randrange(len(content) + 1)] if draws.random() < 0.1 else content


def assert_no_traceback(command: str, content: bytes, codes: set[int]) -> None:
    result = CliRunner().invoke(app, command.split(), input=content, catch_exceptions=False)
    assert result.exit_code in codes, content


@pytest.mark.slow
@pytest.mark.parametrize("seed", seed_cases(4))
def test_damaged_manifests(tmp_path: Path, seed: int) -> None:
    draws, file, text = Random(seed), tmp_path / "agent.yaml", "---\n".join(map(dumped, MANIFESTS))
    for _ in range(CASES_PER_SEED):
        if draws.random() < 0.7:
            content = json.dumps({"kind": "List", "items": with_wrong_values(MANIFESTS, draws)}).encode()
        else:
            content = with_wrong_text(text, draws)
        assert_no_traceback(draws.choice(("inject", "inject -o kustomize")), content, {0, 2})
        assert_no_traceback("adopt -f -", content, {0, 2})
        file.write_bytes(content)
        with suppress(CliError):
            policy_of(read_manifest(file))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seed_cases(4))
def test_damaged_traces(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr("agentscaler.files.limits.MAX_REQUESTS", 100_000)
    draws, file, response = Random(seed), tmp_path / "load.csv", {"data": {"result": [SERIES]}}
    for _ in range(4 * CASES_PER_SEED):
        if draws.random() < 0.2:
            file.write_text(json.dumps(with_wrong_values(response, draws)))
        else:
            file.write_bytes(with_wrong_text(draws.choice([*TRACES, json.dumps(response)]), draws))
        with suppress(TraceError):
            recording = read(file)
            recording.summary().encode()
            for trace in recording.traces(seed=0):
                draw(trace, Variant(), 0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seed_cases(4))
def test_damaged_decision_logs(seed: int) -> None:
    draws, entry = Random(seed), {"message": "decision", "record": to_json(record())}
    for _ in range(CASES_PER_SEED):
        if draws.random() < 0.8:
            content = json.dumps(with_wrong_values(entry, draws)).encode()
        else:
            content = with_wrong_text(json.dumps(entry, indent=draws.choice((None, 2))), draws)
        assert_no_traceback(draws.choice(("replay -", "replay - -o json")), content, {0, 1, 2})
