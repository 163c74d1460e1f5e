"""The demo: one agent service goes through a load spike, a provider outage and other incidents, with real
components.

Each run needs a connection from a pool of 4 per pod. No metric shows the pool, and the manifest starts with 12 workers.
A phase lasts until the operator has reached its goal, and gives up after 5 minutes:

- Quiet: prompts repeat at 2 runs per second. The cache must grow.
- Busy: runs wait for a connection. The operator must find a ceiling of 3 to 5, and lower the workers.
- Spike and peak: the load rises to 8 runs per second. At least 4 pods must be ready, and the queue must be gone.
- Metrics missing and Prometheus down, only with FULL=1: the load falls unseen. The service must keep its pods.
- Quiet again: the load is 2 runs per second. With FULL=1, the metrics return, and the service must scale in.
- Outage: the provider returns 503. The operator must lower the circuit breaker's threshold, and add no pod.
- Recovery: all runs must succeed again.

The load generator and the agents measure these criteria, independently of Prometheus and the operator:

- At most 5 % of the runs miss the queue-wait objective, except in the spike, the outage and the recovery.
- At most 1 % of the runs fail or are rejected, except in the outage and the recovery. None loses its connection.
- No process exceeds its memory limit, or stays above the memory objective for more than 20 seconds of a phase.
- The replicas and the workers are not reduced while metrics are missing.
- Every phase reaches its goal, with the expected reason in the decision records.
- The operator adds no pod in the outage once its metrics show 10 failed calls. Earlier decisions can still follow the
  load from before the outage, so they are listed and not judged.

Timings and the failed calls per minute have no target, because they depend on the machine. `__main__` lists the
options.
"""
