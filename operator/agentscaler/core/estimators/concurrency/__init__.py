"""How many concurrent runs a pod can serve at full speed, and whether more pods help at all.

A *run* is one request to the agent. Most agents have a *ceiling*, such as the size of a thread pool: a number of runs
above which further runs only wait inside the pod. The operator has to know it in order to choose the replicas.

The capacity of one pod. `capacity` combines all evidence into the runs that a pod is planned for, so start there.
`learning` updates the evidence before each decision, from three kinds of metrics:

- Run times. `run_times` calls the other modules of this group.
    - `cohorts` groups the runs that started at about the same time. `horizon` chooses when pods report a run.
    - `curve` finds a ceiling from runs that take longer in fuller pods, with the errors from `curve_fit`.
    - `proof` shows that runs are no slower up to some concurrency, with the scores from `proof_evidence`.
- Open calls to the model provider. `knee` finds the number of runs above which a pod opens no more calls.
  `knee_evidence` collects the counts for that, and `knee_fit` compares them with each possible capacity.
- Direct signs. `fullness` reads them, `refusals` judges refused runs, and `utilization` judges CPU use and slow probes.

`versions` discards evidence after a release. `exploration_pause` stops pods from trying more runs when that does harm.

A bottleneck that all pods share, such as a database. It causes a *backlog*: runs are slow and pile up. Start with
`bottleneck`:

- `bottleneck` limits the replicas and the workers during a backlog.
- `backlog` is the state machine that tests whether more pods raise the throughput.
- `backlog_signs` says when a backlog begins and ends.
- `total_limit` tests whether fewer concurrent runs raise the throughput.
- `throughput` has the measurements that these modules share.
"""
