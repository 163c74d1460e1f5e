"""What the user is told about a decision. Nothing here affects scaling.

`diagnosis` names the state of the service, and `summary` says in one sentence what changes and why. `conditions`
collects the status conditions, some of which come from `metrics`, `objectives` and `leak`. `hpa` computes an HPA's
count for comparison, and `pod_size` recommends resources for the agent container.
"""
