"""Builds the status of an AgentDeployment, with all conditions, from the facts of one reconcile pass. Pure."""
