"""One model of a workload, for `adopt`, `status`, `handover` and `inject`.

- `model` is the workload with the objects around it. Start there.
- `owner` says who deploys an object, and `helm` reads what Helm has stored about it.
- `ports` and `traffic` find the agent's container and the port on which its work arrives.
- `steps` gives the next step on the way to mode Auto.
- `reader` reads from the cluster. The other modules are pure.
"""
