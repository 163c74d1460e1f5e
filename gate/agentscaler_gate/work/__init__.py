"""The work of the agent outside of runs, which a drain waits for."""
