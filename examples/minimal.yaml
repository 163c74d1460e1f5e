# The least that an AgentDeployment needs: the pods.
#
# The operator makes a Deployment named `researcher` from the template, reads its metrics from the Prometheus server
# named `default`, and moves all four knobs: replicas (1 to 10), workers, cache and circuit breaker. It keeps 99 % of
# the runs from waiting longer than 5 s, memory below 80 % of the limit and errors below 1 %.
# `kubectl get agd researcher -o yaml` shows every default that was filled in under status.effective.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: researcher          # at most 46 characters: names of pods are longer
spec:
  template:                 # a pod template, as in a Deployment
    spec:
      terminationGracePeriodSeconds: 300          # longer than a run: a pod that is removed finishes what it runs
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
            limits: {memory: 1Gi}                 # without a limit the operator cannot keep memory safe, and says so
