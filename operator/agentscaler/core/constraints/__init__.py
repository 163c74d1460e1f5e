"""The bounds that keep a setting away from what the load needs, each with its cause.

The `guards` yield `limits`, and `causes` has the text for each. `behavior` and `schedules` compute the bounds that the
user configures, and `ranges` applies those of the cache and the breaker. `replica_requests` tracks the counts that the
user sets, and `modes` decides whether a recommendation is applied at all.
"""
