"""Keeps new runs (agent requests) in the queue while a model provider is down or limits the rate of calls.

A run that started then would only occupy a worker, or take quota from the runs that have already started.

- `start_rules` decides whether a run may start. Begin there.
- `ramp` lets the runs in flight grow slowly after a rate limit.
- `cutoffs` decides which queued runs have waited for too long, and are rejected.
"""
