"""Which runs the removal of a pod would interrupt.

- `drain` keeps the budget for runs that scale-in interrupts, and counts the pods that can be removed within it.
- `disruption` finds the pods that a node autoscaler should not evict.
"""
