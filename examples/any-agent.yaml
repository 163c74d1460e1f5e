# An agent that knows nothing of Agentscaler. All that it needs is `gate: {}`, and a Service that names its port.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata: {name: assistant}
spec:
  gate: {}                                  # a proxy in front of the agent: limits, queues, measures, drains
  template:                                 # an ordinary pod template; the operator makes the Deployment
    spec:
      terminationGracePeriodSeconds: 600    # longer than a run: pods that leave finish their work
      containers:
        - name: agent
          image: agentscaler.dev/fastapi-agent:0.2.0      # put your own here
          ports: [{name: http, containerPort: 8000}]
          resources: {limits: {memory: 512Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: assistant}
spec:
  selector: {agentscaler.dev/name: assistant}
  ports: [{port: 80, targetPort: http}]     # the port's name: it leads to the gate
