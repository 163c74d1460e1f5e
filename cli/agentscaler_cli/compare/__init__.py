"""Judges a dry run from its record: what would the operator have done, and is it safe to switch? Pure.

Read the modules in this order:

- `record` turns the operator's scraped metrics into stretches of time, and sums their pod-hours.
- `differences` finds the periods in which the recommendation differed most from the real count.
- `objectives` says whether the clients' latency and errors missed the objectives in such a period.
- `manifests` finds a manifest that sets `replicas`.
- `readiness` lists what is missing before a switch.
- `result` contains all of these.
"""
