"""How many concurrent runs a pod can serve at full speed, and whether more pods help at all.

The capacity of one pod. Start with `capacity`:

- `capacity` combines all evidence into the number of runs that a pod is planned for.
- `learning` updates that evidence in each pass. It calls the modules below.
- `knee` reads the capacity from the provider calls that a pod keeps open.
- `fullness` reads it from refused runs, CPU use and slow probes.
- `curve` finds a ceiling in the run times, and `proof` shows from them that there is none up to some concurrency.
- `cohorts` collects the run times for those two.

A bottleneck that all pods share. Start with `bottleneck`:

- `bottleneck` turns a backlog into limits on replicas and workers.
- `backlog` is the state machine that tests whether more pods, or fewer concurrent runs, raise the throughput.
- `throughput` has the measurements that both use.
"""
