"""Manifests as charts render them, for the tests of `agentscaler inject`."""

DEPLOYMENT = """\
---
# Source: web/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
        - name: istio-proxy
          image: proxy:1
        - name: agent
          image: agent:1
          env:
            - {name: OPENAI_BASE_URL, value: "http://models/v1"}
          ports:
            - {name: metrics, containerPort: 9090}
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /health, port: http}
"""
SERVICE = """\
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports:
    - {name: http, port: 80, targetPort: 8080}
"""
POLICY = """\
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: web
spec:
  podSelector:
    matchExpressions: [{key: app, operator: In, values: [web]}]
  ingress:
    - ports: [{port: 8080}]
    - ports: [{port: 9090}]
"""
CONFIG = """\
--- # not ours
apiVersion:   v1
kind: ConfigMap
metadata: {name: 'web'}  # same name, other kind
data:
  text: |
    ---
    Grüße
"""
CHART = CONFIG + SERVICE + POLICY + DEPLOYMENT


def agent_deployment(fields: str, kind: str = "Deployment") -> str:
    reference = f"{{apiVersion: apps/v1, kind: {kind}, name: web}}"
    return (
        "---\napiVersion: agentscaler.dev/v1alpha1\nkind: AgentDeployment\nmetadata: {name: scaler}\n"
        f"spec: {{scaleTargetRef: {reference}, {fields}}}\n"
    )
