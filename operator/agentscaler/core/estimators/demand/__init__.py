"""How much work there is, and where it waits. Start with `load`.

- `load` measures the running and queued runs in the pods, and forecasts them.
- `routing` learns how evenly the load balancer spreads them.
- `admission` keeps the runs of a burst in the shared queue until new pods are ready.
- `queue` reads the jobs that wait in a message broker.
- `background` reads the work that no request shows.
- `sleep` decides when a service without requests may have no pods.
"""
