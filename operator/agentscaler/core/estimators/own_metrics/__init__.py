"""How many runs may a pod get, if it has no gate and the user has not stated its capacity?

Such a pod exports only the agent's *own metrics*, for example those of its web framework. They can hide an overload: a
pod with 4 busy threads and a long queue reports 4 runs and a normal latency. The operator therefore gives the pod
little more load than it has been seen to serve.

- `peak` tracks the most runs that any pod has held at once, and plans each pod for clearly fewer.
- `busiest_pod` reads those runs from the metrics.
- `steps` lets a scale-in remove only a few pods at a time.
- `served_load` watches the result of each such scale-in, and remembers the load per pod that has worked.
- `harm` detects that such a scale-in has left too few pods.

`estimators.scrapes` measures how long requests wait for a thread. It also applies if the user has stated the capacity.
"""
