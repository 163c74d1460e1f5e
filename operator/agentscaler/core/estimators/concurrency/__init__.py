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

The evidence has these known gaps:

- It misses a ceiling if the agent refuses runs with status 200, because such a run seems to have been served at once. A
  provider that queues the calls of each client address keeps them open, so only run times show that ceiling.
- Open calls say little if runs make parallel calls, mostly use tools or continue after their response. They are not
  counted for a provider in the same pod, where a run can wait although its call is open.
- Run times say nothing if runs take over an hour, or over a minute while the operator cannot change the pods' settings.
  They do not count while the provider has an outage, or answers 5 % of the calls with status 429.
- Open calls show a false ceiling if runs wait longer for tools or a shared database as the load rises, or if a
  background loop calls the provider in a pod that is never idle. Run times can disprove it.
- Run times can show a false ceiling if pods have different speeds, if clients send their long runs together to one pod,
  if runs slow down by 15 % or more whenever concurrency doubles, or with scrapes every 60 s.
"""
