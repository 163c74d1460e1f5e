"""How many concurrent runs a pod can serve at full speed, and whether more pods help at all.

A *run* is one request to the agent. Most agents have a *ceiling*, such as the size of a thread pool: a number of runs
above which further runs only wait inside the pod. The operator has to know it in order to choose the replicas.

The capacity of one pod. Start with `capacity`:

- `capacity` combines all evidence into the number of runs that a pod is planned for.
- `learning` updates that evidence before each decision. It calls the modules below.
- `knee` finds the number of runs above which a pod opens no more calls to its model provider.
- `fullness` finds a ceiling from refused runs, CPU use and slow readiness probes.
- `curve` finds a ceiling from runs that take longer in fuller pods.
- `proof` shows the opposite: that runs are no slower up to some concurrency.
- `cohorts` collects the run times for `curve` and `proof`, in groups of runs that started at about the same time.

A bottleneck that all pods share, such as a database. It causes a *backlog*: runs are slow and pile up. Start with
`bottleneck`:

- `bottleneck` limits the replicas and the workers during a backlog.
- `backlog` is the state machine that tests whether more pods, or fewer concurrent runs, raise the throughput.
- `throughput` has the measurements that both use.
"""
