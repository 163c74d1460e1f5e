# The AgentDeployment that `make demo` uses: an LLM agent service with SLOs and bounds for each tuned setting. In the
# demo, time runs ten times faster (--time-scale), and runs use about a thirtieth of the memory (--memory-scale).
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata:
  name: researcher
spec:
  template:                       # a pod template; the operator creates the Deployment
    metadata:
      labels:
        agentscaler.dev/process: "true"   # the demo runs these pods as real processes on this machine
    spec:
      terminationGracePeriodSeconds: 30   # longer than your longest run, so that it can finish
      containers:
        - name: agent
          image: agentscaler.dev/reference-agent:0.2.0
          args: [--time-scale, "0.1", --memory-scale, "0.03"]
          ports: [{name: http, containerPort: 8080}]
          resources:
            limits: {memory: 320Mi}
  objectives:
    queueWait: {quantile: "0.95", targetMilliseconds: 3000}   # 95% of runs start within 3 s
    errorRate: {targetPercent: "1"}
    memory: {targetPercent: 70}                               # of the limit, in every pod
  signals:
    windowSeconds: 60
  tuning:
    intervalSeconds: 5
    replicas:
      min: 2
      max: 8
      behavior:
        scaleDown: {stabilizationWindowSeconds: 0}            # no window, so that the demo scales in quickly
    workers: {min: 2, max: 24, initial: 6}
    cache: {min: 8Mi, max: 64Mi, initial: 32Mi, ttlSeconds: {min: 60, max: 3600, initial: 600}}
    circuitBreaker:
      failureRateThresholdPercent: {min: 20, max: 80, initial: 50}
      waitDurationInOpenStateSeconds: {min: 5, max: 60, initial: 10}
