"""How many runs may a pod get, if it has no gate and the user has not stated its capacity?

Such a pod exports only the agent's *own metrics*, for example those of its web framework. They can hide an overload: a
pod with 4 busy threads and a long queue reports 4 runs and a normal latency. The operator therefore gives the pod
little more load than it has been seen to serve.

- `peak` tracks the most runs that any pod has had at once, and plans each pod for clearly fewer.
- `busiest_pod` reads those runs from the metrics.

`estimators.search` remembers the rate per pod that has worked, and lets a scale-in exceed it only by small steps.
`estimators.scrapes` measures how long requests wait for a thread. It also applies if the user has stated the capacity.
"""
