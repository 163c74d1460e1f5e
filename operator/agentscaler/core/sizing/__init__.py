"""Sizing: the part of a decision that computes how much of each of the four settings the load needs.

`decide` calls these modules after the estimators have measured the service. Each sizing function takes the decision in
progress, a `proposal.Proposal`, and returns it with a new value for one setting.

- Workers: `workers` raises them. `idle_workers` leaves the memory of unneeded workers to the cache.
- Replicas: `headroom` computes how many runs all pods together must have room for, and `replicas` divides that number
  by the `runs_per_pod`. `other_needs` and `exploration` can ask for more pods. `stabilization` delays a change, using
  the past needs that `history` records. `scale_to_zero` removes the last pod.
- Cache and circuit breaker: `cache` and `breaker` tune them, and `edits` applies the user's changes.
- Leaking pods: `replacement` adds and removes replicas to replace pods that leak memory.
"""
