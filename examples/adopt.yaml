# Adopt a Deployment that exists: its template is never touched, and deleting the AgentDeployment leaves it running.
#
# The operator writes settings into the ConfigMap `<name of the AgentDeployment>-settings`. To receive them the
# Deployment mounts that ConfigMap as a directory at /etc/agentscaler, with `optional: true`, so that it also starts
# without the operator. Without the mount, replicas are moved all the same, and the condition Delivered says what to add.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: summarizer
spec:
  # No `replicas` here: a manifest that says the size would set it back at each apply.
  selector:
    matchLabels: {app: summarizer}
  template:
    metadata:
      labels: {app: summarizer}
    spec:
      terminationGracePeriodSeconds: 300
      containers:
        - name: agent
          image: agentscaler.dev/reference-agent:0.2.0
          args: ["--host=0.0.0.0", "--port=8080", "--upstream=http://model-provider"]
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: agentscaler-settings, mountPath: /etc/agentscaler}      # no subPath: such files never change
      volumes:
        - name: agentscaler-settings
          configMap: {name: summarizer-settings, optional: true}
---
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: summarizer
spec:
  scaleTargetRef:           # cannot be changed later
    apiVersion: apps/v1
    kind: Deployment
    name: summarizer
  container: agent
  tuning:
    replicas: {min: 1, max: 20}
