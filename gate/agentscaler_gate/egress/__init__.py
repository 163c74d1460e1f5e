"""The path from the agent to its model providers, with retries and the response cache."""
