"""The decision core: the part of the operator that chooses the replicas, workers, cache and breaker of a service.

The core is pure: it reads no clock, performs no I/O and depends on no framework. The operator, the simulator and the
tests can therefore all call the same code. Start with `decide`.
"""
