"""Watches, lists and caches AgentDeployments."""
