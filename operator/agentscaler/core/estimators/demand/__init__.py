"""How much work does the service have, and where does it wait? Start with `load`.

- `load` measures the running and queued runs in the pods, and forecasts them.
- `routing` learns how evenly the load balancer spreads those runs over the pods.
- `safe_load` computes the headroom that a pod needs if its waiting runs cannot move to other pods.
- `admission` makes pods admit fewer runs during a burst, so that the waiting runs can move to new pods.
- `queue` counts the jobs of a service that takes its work from a message broker.
- `full_pods` infers the running jobs of such a service if nothing counts them.
- `background` counts work that has no open request, such as work that continues after a response.
- `first_run` records whether the current release has shown a run, and `seen_work` finds work that the load omits.
- `sleep` decides when a service without requests may have no pods.
- `queue_conditions` and `sleep_conditions` report on `queue` and `sleep` in the status.
"""
