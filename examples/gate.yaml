# An agent that knows nothing of Agentscaler: the gate in front of its port does what is needed. `gate: {}` is enough;
# the fields below are for agents that want something else.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: plain
spec:
  gate:
    port: 8000              # where the agent listens; default: the first port that its container declares
    portVariable: PORT      # the agent reads its port from it, so that the Service below may name the port by its number
    runs: {methods: [POST], paths: ["/run"]}                 # all other requests pass at once; default: every POST
    providers: [openai]     # calls to OpenAI go through the gate, which holds them while it is ill; default: none do
    maxConcurrentCalls: 40  # of all pods together: this service's share of what the account allows; default: no limit
    resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 128Mi}}
    image: agentscaler.dev/operator:0.2.0                    # default: that of the operator
  template:
    spec:
      terminationGracePeriodSeconds: 300                     # longer than a run, or pods that leave cut it
      containers:
        - name: agent
          image: agentscaler.dev/fastapi-agent:0.2.0         # e2e/agents/fastapi; put your own here
          command: [uvicorn, "agent:app", --host=0.0.0.0, --port=$(PORT)]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: plain
spec:
  selector: {agentscaler.dev/name: plain}
  ports:
    - {port: 80, targetPort: 8000}
