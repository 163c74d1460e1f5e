"""Explanation: the part of a decision that tells the user what has happened and why. Nothing here affects scaling.

The results appear in the status of an AgentDeployment, and in `agentscaler explain`.

- `diagnosis` names the state of the service in one word, and `summary` says in one sentence what changes and why.
- `conditions` collects the status conditions, some of which come from `metrics`, `objectives` and `leak`.
- `hpa` computes the replicas that an HPA would request, for comparison.
- `pod_size` recommends the CPU and memory of the agent container.
"""
