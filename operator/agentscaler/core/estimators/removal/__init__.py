"""Which runs would the removal of a pod interrupt?

Kubernetes gives a terminating pod a grace period, and then kills it. An agent's runs can take longer than that.

- `grace` chooses a longer grace period for the pods of a scale-in, where the operator can grant one.
- `longest_run` remembers the longest successful run, which the grace period of the pod template should cover.
- `outlasting` estimates the share of the runs in flight that would not end within the grace period.
- `drain` slows any other scale-in, so that it interrupts only a tiny share of all runs.
- `disruption` finds the pods that a node autoscaler, such as Karpenter, should not evict.
"""
