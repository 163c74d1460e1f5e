"""How many concurrent runs a pod can serve at full speed.

A *run* is one request to the agent. Most agents have a *ceiling*, such as the size of a thread pool: a number of runs
above which further runs only wait inside the pod. The operator has to know it in order to choose the replicas.

`capacity` combines all evidence into the capacity of one pod, so start there. `learning` updates the evidence before
each decision, from three kinds of metrics:

- Run times. The package `run_times` judges them, and `run_time_learning` stores its conclusions.
- Open calls to the model provider. The package `open_calls` finds the runs above which a pod opens no more calls.
- Direct signs. `fullness` reads them, `refusals` judges refused runs, and `utilization` judges CPU use and slow probes.

`versions` discards evidence after a release. `exploration_pause` stops pods from trying more runs when that does harm.

`estimators.bottleneck` handles a bottleneck that all pods share, such as a database.
"""
