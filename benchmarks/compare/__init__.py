"""Benchmarks of `agentscaler compare`: one service, many services, its forecast, and the cost of its series."""
