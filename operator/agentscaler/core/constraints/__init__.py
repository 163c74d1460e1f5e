"""Constraints: the part of a decision that can keep a setting above or below what the load needs.

For example, the load needs 12 replicas, but the user's maximum is 10. Each such bound has a cause that the user is
shown.

- `constraint` defines a *constraint*, which is one lower or upper bound. `causes` has the text for each constraint, and
  `remedies` says what the user can do about it.
- The `guards` are the functions that inspect the service and yield constraints.
- `behavior` and `schedules` compute the bounds on replicas that the user configures. `ranges` applies the user's bounds
  for the cache and the circuit breaker.
- `replica_requests` tracks the replica counts that the user sets directly.
- `modes` decides whether the operator applies a computed value, or only reports it.
"""
