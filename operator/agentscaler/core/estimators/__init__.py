"""What the operator infers from the metrics of a service before it chooses any setting.

An *estimator* answers one question about the service. Most estimators keep their answer in the controller state, which
the operator carries from one decision to the next. `core.learn` updates them at the start of each decision.
`core.sizing` then chooses the settings from their answers, and `core.constraints` limits the changes.

- `demand`: How much work is there, and where does it wait?
- `concurrency`: How many runs can one pod serve at full speed?
- `bottleneck`: Do more pods help if runs are slow and pile up?
- `own_metrics`: How many runs may a pod get, if it has no gate to measure that?
- `memory`: How many runs fit into a pod's memory, and does it leak?
- `slo`: Which objectives does the service miss?
- `search`: How much load can a pod serve within them, and do more pods help?
- `removal`: Which runs would the removal of a pod interrupt?
- `provider`: Does the model provider have an outage? `provider_signs` reads the metrics for it.
- `scrapes`: Do slow scrapes reveal an overload that the agent's own metrics hide?
- `startup`: How long does a new pod take to become ready?
"""
