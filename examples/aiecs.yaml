# An AIECS (Python) agent behind the gate sidecar, which limits and measures its runs without code changes. For further
# tuning options, see docs/how-to/frameworks/aiecs.md.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: librarian
spec:
  gate: {}                                 # sidecar proxy that limits, queues and measures runs
  template:
    spec:
      terminationGracePeriodSeconds: 300     # longer than your longest run, so that it can finish
      containers:
        - name: agent
          image: registry.example/librarian:1.0        # replace with your image
          ports:
            - {name: http, containerPort: 8000}  # the port on which your server listens
          readinessProbe:
            httpGet: {path: /health, port: http}
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 1Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: librarian
spec:
  selector: {agentscaler.dev/name: librarian}
  ports:
    - {port: 80, targetPort: http}         # use the port's name, which points to the gate
