"""Reads the live cluster state of each AgentDeployment in bulk. Nothing here writes."""
