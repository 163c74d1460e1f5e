"""Do more pods help a service whose runs are slow and pile up?

Such runs are a *backlog*. If its cause is a bottleneck that all pods share, such as a database, more pods complete no
more runs. The operator therefore tests added pods before it adds further ones.

Modules, in reading order:

- `bounds` bounds the replicas and the workers during a backlog. The rest of the operator imports it as `bottleneck`.
- `backlog` is the state machine that tests whether more pods raise the throughput.
- `backlog_signs` says when a backlog begins and ends.
- `total_limit` tests whether fewer concurrent runs raise the throughput.
- `throughput` has the measurements that these modules share.
"""
