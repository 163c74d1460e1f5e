"""Generates files like those that users pass to the commands."""

from __future__ import annotations

import json
from math import cos, pi
from typing import Final

from benchmarks.baseline import ROOT

_START: Final = 1_767_225_600
_K6_METRICS: Final = (
    "http_reqs",
    *(f"http_req_{part}" for part in ("duration", "blocked", "connecting", "tls_handshaking", "sending", "waiting")),
    *("http_req_receiving", "http_req_failed", "checks", "data_sent", "data_received", "iteration_duration"),
    "iterations",
)


def service(name: str) -> str:
    """Return the five documents that a chart renders for one service."""
    labels = f"{{app.kubernetes.io/name: {name}, app.kubernetes.io/instance: shop}}"
    metadata = f"metadata:\n  name: {name}\n  labels: {labels}"
    variables = "".join(f'            - name: SETTING_{index}\n              value: "{index}"\n' for index in range(15))
    settings = "".join(f'  OPTION_{index}: "{index}"\n' for index in range(15))
    return f"""---
apiVersion: v1
kind: ServiceAccount
{metadata}
---
apiVersion: v1
kind: ConfigMap
{metadata}
data:
{settings}---
apiVersion: v1
kind: Service
{metadata}
spec:
  selector: {labels}
  ports: [{{name: http, port: 80, targetPort: http}}]
---
apiVersion: apps/v1
kind: Deployment
{metadata}
spec:
  replicas: 2
  selector: {{matchLabels: {labels}}}
  template:
    metadata: {{labels: {labels}}}
    spec:
      containers:
        - name: agent
          image: example.com/agent:1
          ports: [{{name: http, containerPort: 8000}}]
          envFrom: [{{configMapRef: {{name: {name}}}}}]
          env:
{variables}          readinessProbe: {{httpGet: {{path: /health, port: http}}}}
          resources: {{requests: {{cpu: 500m, memory: 512Mi}}, limits: {{memory: 1Gi}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{metadata}
spec:
  scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: {name}}}
  minReplicas: 2
  maxReplicas: 20
  metrics: [{{type: Resource, resource: {{name: cpu, target: {{type: Utilization, averageUtilization: 70}}}}}}]
"""


def agent_deployment(name: str) -> str:
    """Return an AgentDeployment that adds the gate to the `service` of this name."""
    return f"""---
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata: {{name: {name}}}
spec:
  scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: {name}}}
  gate: {{}}
"""


def crd(index: int) -> str:
    """Return a CRD of 0.5 MB, the size of one with a pod template. It defines a kind that `inject` looks for."""
    field = "            field{0}:\n              description: Field {0} of the object, which can be omitted.\n"
    schema = "".join(f"{field.format(number)}              type: string\n" for number in range(4000))
    return f"""---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: rollouts.group{index}.example.com}}
spec:
  group: group{index}.example.com
  scope: Namespaced
  names:
    plural: rollouts
    kind: Rollout
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
{schema}"""


def rates(days: int) -> str:
    """Return one row per minute, with a daily cycle around one request per second."""
    rows = (f"{60 * minute},{1 - 0.6 * cos(2 * pi * minute / 1440):.3f}\n" for minute in range(days * 1440))
    return "t_seconds,rps\n" + "".join(rows)


def k6(requests: int) -> str:
    """Return the output of `k6 run --out csv` for ten minutes. One of the 14 rows of each request is used."""
    header = (
        "metric_name,timestamp,metric_value,check,error,error_code,expected_response,group,method,name,proto,scenario,"
        "service,status,subproto,tls_version,url,extra_tags,metadata\n"
    )
    rest = ",,,,true,,POST,http://agent.example.com/run,HTTP/1.1,default,,200,,,http://agent.example.com/run,,\n"
    block = "".join(f"{name},{{0}},{{1}}{rest}" for name in _K6_METRICS)
    return header + "".join(block.format(_START + 600 * at // requests, 100.5 + at % 97) for at in range(requests))


def locust(endpoints: int) -> str:
    """Return Locust's full history for ten minutes, which has a row for each endpoint and second."""
    header = (
        "Timestamp,User Count,Type,Name,Requests/s,Failures/s,50%,66%,75%,80%,90%,95%,98%,99%,99.9%,99.99%,100%,"
        "Total Request Count,Total Failure Count,Total Median Response Time,Total Average Response Time\n"
    )
    names = [*(f"POST,/run/{index}" for index in range(endpoints)), ",Aggregated"]
    figures = "0.200000,0.000000,120,130,140,150,180,210,260,300,420,450,450"
    rows = (
        f"{_START + second},10,{name},{figures},{1000 + (second + 4) // 5},0,120,131.25\n"
        for second in range(600)
        for name in names
    )
    return header + "".join(rows)


def decision_log(records: int) -> str:
    """Return an operator's log. Its record is of an old version, which every later one can read."""
    record = json.loads((ROOT / "tests/support/data/stored/record.json").read_text())
    return (json.dumps({"level": "info", "message": "decision", "record": record}) + "\n") * records
