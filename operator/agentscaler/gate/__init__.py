"""The gate: a sidecar reverse proxy that limits, queues, measures and drains the runs of an agent in any language.

It is built on `agentscaler_runtime`. Only `agentscaler gate --patch` imports code of the operator.
"""
