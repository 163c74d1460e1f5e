# A FastAPI service that already uses prometheus-fastapi-instrumentator. It needs no sidecar: the operator scales it
# on its own latency and error metrics, and on the kubelet's memory metrics. Prometheus must scrape the port `http`.
# The object is Ready before the first POST request, although only that request creates the series.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata: {name: support}
spec:
  framework: opentelemetry                  # for any agent that only exports metrics
  objectives:
    latency: {quantile: "0.95", targetMilliseconds: 30000}    # at a bucket boundary, such as 5, 7.5, 10 or 30 s
    errorRate: {targetPercent: 1}
    memory: {targetPercent: 80}
  signals:
    overrides:
      requests: {metric: http_requests_total, kind: Counter, matchers: {method: POST}}
      # The last three codes are visible only with Instrumentator(should_group_status_codes=False).
      failedRequests: {metric: http_requests_total, kind: Counter, matchers: {method: POST, status: "~5..|408|429|499"}}
      duration: {metric: http_request_duration_seconds, kind: Histogram, matchers: {method: POST}}
      # Only this histogram has buckets above 1 s. It has no labels, so probes and scrapes lower its quantiles,
      # unless the service uses Instrumentator(excluded_handlers=["/health", "/metrics"]).
      latency: {metric: http_request_duration_highr_seconds, kind: Histogram}
  template:
    spec:
      terminationGracePeriodSeconds: 600    # longer than your longest request, so that it can finish
      containers:
        - name: agent
          image: agentscaler.dev/fastapi-agent:0.6.0      # replace with your image and command
          command: [uvicorn, "instrumented:app", --host=0.0.0.0, --port=8000]
          ports: [{name: http, containerPort: 8000}]
          readinessProbe:
            httpGet: {path: /health, port: http}
          lifecycle:
            preStop: {exec: {command: [sleep, "10"]}}     # accept requests until the Service has dropped the pod
          resources: {limits: {memory: 512Mi}}            # required for the memory objective
---
apiVersion: v1
kind: Service
metadata: {name: support}
spec:
  selector: {agentscaler.dev/name: support}
  ports: [{port: 80, targetPort: http}]
