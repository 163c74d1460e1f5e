"""Agentscaler beside KEDA on a kind cluster, under the same seeded load. `make bench-live` runs it."""
