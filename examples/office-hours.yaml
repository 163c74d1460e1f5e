# A service that reads jobs from a broker: large in office hours, without pods in the night unless jobs wait, and never
# without capacity because its metrics are gone.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: report-writer
spec:
  template:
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
  # statefulness: inMemory       # if pods kept what is lost with them: replicas would never shrink by themselves
  tuning:
    replicas:
      min: 1
      max: 20
      schedules:
        - {name: office, days: [Mon, Tue, Wed, Thu, Fri], start: "08:30", end: "18:00", timeZone: Europe/Berlin, min: 6}
        # A min of 0: no pods after ten minutes without a run. Nothing holds requests back until a pod is there (there
        # is no activator), so this suits work that waits elsewhere. A max of 0 would stop the service.
        - {name: night, start: "22:00", end: "06:00", timeZone: Europe/Berlin, min: 0, max: 10}
      # What waits in the broker, by a PromQL template that the administrator configured for the Prometheus server:
      # rabbitmq-queue: sum(rabbitmq_queue_messages{namespace="${namespace}", queue="${queue}"})
      externalDemand: {template: rabbitmq-queue, parameters: {queue: reports}, targetPerReplica: 20}
      # After four observations in a row (a minute) that do not tell the demand: four pods at least.
      fallback: {failureThreshold: 4, replicas: 4}
