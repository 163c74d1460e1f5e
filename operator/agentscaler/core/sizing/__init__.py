"""The value that the load needs for each of the four settings.

Each sizing function takes a `proposal.Proposal` and returns it with a new value for its setting.

- Workers: `workers` raises them, and `idle_workers` leaves the memory of unneeded ones to the cache.
- Replicas: `replicas` divides the slots of `headroom` by `runs_per_pod`. `other_needs` and `exploration` can ask for
  more pods, `stabilization` delays a change, and `scale_to_zero` removes the last pod. `history` records past needs.
- Cache and circuit breaker: `cache` and `breaker` tune them, and `edits` applies the user's changes.
- Leaking pods: `replacement` adjusts the final replica count.
"""
