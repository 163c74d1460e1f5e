"""The path from a client to the agent."""
