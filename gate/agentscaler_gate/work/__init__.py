"""Tracks the work that an agent does outside of its runs (the requests that use a worker).

An agent can still be busy when no run is open, for example with a job that it has answered with 202. The gate needs to
know that before it lets a terminating pod stop, and before it reports that the service is idle. Start with `tracker`.
`outlook` has the rule by which a drain waits, and `drainer` applies it.
"""
