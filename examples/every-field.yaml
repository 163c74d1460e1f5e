# Every field of the resource. Nobody needs all of them: start from minimal.yaml and add what you want to decide
# yourself. docs/reference.md tells the meaning, unit, bounds and default of each.
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: researcher
spec:
  framework: generic        # an agent that keeps the contract of docs/contract.md

  # The pods. Or adopt an existing Deployment by scaleTargetRef: see adopt.yaml.
  template:
    metadata:
      labels: {team: research}
      annotations: {example.com/cost-center: "42"}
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
  container: agent          # whose limits and memory count, and which gets the settings; default: the first

  # With tuning.replicas.mode Auto: a change restarts from that size once. Otherwise what is written here is law, and
  # `kubectl scale` or another autoscaler may drive it. 0 stops the service.
  replicas: 2

  statefulness: none        # inMemory: pods keep what is lost with them, so that replicas never shrink by themselves

  objectives:
    queueWait: {quantile: "0.99", targetMilliseconds: 5000}    # time before a run starts: what capacity can change
    latency: {quantile: "0.95", targetMilliseconds: 30000}     # the whole run
    errorRate: {targetPercent: "0.5"}                          # of the runs that ended
    memory: {targetPercent: 80}                                # worst pod, of its limit

  prometheus: default       # one of the servers that the administrator configured
  signals:
    windowSeconds: 120      # 60, 120, 300 or 600
    overrides:              # metrics that are named otherwise than the framework says
      latency:
        metric: my_agent_run_milliseconds
        kind: Histogram
        matchers: {outcome: success, route: "~ask|search"}     # ~ starts an anchored regular expression
        scale: "0.001"      # milliseconds to seconds

  tuning:
    intervalSeconds: 15     # between two decisions
    replicas:
      mode: Auto            # Auto acts, Recommend only reports, Off leaves alone
      min: 2
      max: 40
      behavior:             # limits with the meaning that they have for the HPA
        scaleUp:
          stabilizationWindowSeconds: 0
          selectPolicy: Max
          policies:
            - {type: Percent, value: 100, periodSeconds: 15}
            - {type: Pods, value: 4, periodSeconds: 15}
          tolerance: "0.05"
        scaleDown:
          stabilizationWindowSeconds: 300
          selectPolicy: Min
          policies:
            - {type: Percent, value: 10, periodSeconds: 60}
            - {type: Pods, value: 2, periodSeconds: 60}
          tolerance: "0.1"
      schedules:            # other bounds at certain times; a min of 0 lets a service without work rest without pods
        - {name: office, days: [Mon, Tue, Wed, Thu, Fri], start: "08:30", end: "18:00", timeZone: Europe/Berlin, min: 6}
        - {name: night, start: "22:00", end: "06:00", timeZone: Europe/Berlin, min: 0, max: 10}
      externalDemand:       # work that waits elsewhere, by a template that the administrator has configured
        template: rabbitmq-queue
        parameters: {queue: research}
        targetPerReplica: 20
      fallback: {failureThreshold: 4, replicas: 5}    # at least 5 pods after 4 observations without a known demand
    workers:                # concurrent runs in one pod
      mode: Auto
      min: 2
      max: 64
      initial: 8
    cache:                  # of one pod
      mode: Auto
      min: 64Mi
      max: 256Mi
      initial: 128Mi
      ttlSeconds: {min: 60, max: 3600, initial: 600}
    circuitBreaker:         # resilience4j's names
      mode: Auto
      failureRateThresholdPercent: {min: 20, max: 80, initial: 50}
      waitDurationInOpenStateSeconds: {min: 5, max: 300, initial: 30}

  delivery:
    mode: Restart           # Hot changes files of running pods; Restart rolls the Deployment to deliver settings
    minRestartIntervalSeconds: 3600

  paused: false             # true: no knob is moved
  pausedScaleIn: false      # true: capacity is not lowered
  pausedScaleOut: false     # true: capacity is not raised
