"""How many runs per second can one pod serve within the latency and error objectives?

Pods cure a miss that comes from a full connection pool, but not one that comes from a bug, and the metrics of both look
alike. The operator therefore *searches* for the highest harmless *pod rate*, which is the runs per second of one pod.
Unlike the load, it does not grow when runs wait. The search keeps two pod rates, the *good rate* and the *limit*:

    a calm period at pod rate x  ->  good = x;            a scale-in may go one step beyond it
    a harm at pod rate x         ->  limit = x / margin;  the service gets the pods to stay within it

The limit applies to every service. The good rate bounds only pods of unknown capacity, because a gate measures the
capacity of the others.

Invariant: an objective gets pods only while they are being tested, or after a harm has shrunk or ended with them.

For example, 10 pods serve 2 runs per second for a period, so 0.2 is good, and a step leaves 8 pods. Runs fail at that
pod rate of 0.25. The limit becomes 0.25 / 1.15 = 0.22, which needs 10 pods, and 19 pods if the service's rate doubles.

Terms:

- A *harm* is a sum of failed or slow runs that chance does not explain.
- A *period* is a few minutes of runs. It is *calm* without a sign of harm. A *warning* is a weaker sign than a harm.
- A *step* is a scale-in that exceeds the good rate. A pod rate above the good or the last calm one is *on trial*.
- An *episode* is a series of harms, each of which adds pods. A harm that these do not cure is *tolerated*.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

Modules, in reading order:

- `results` tells the rest of the operator how many pods the two values need.
- `learning` runs the search in each decision.
- `evidence` counts the runs, and `harm` finds a harm in them.
- `episodes` lowers the limit after a harm, and judges whether that has helped.
- `periods` raises the good rate and the limit after a calm period.
- `pauses` spaces out repeated tests.

If runs pile up because they have become slow, `estimators.bottleneck` tests the pods instead. That test can refuse
pods that the load asks for, whereas the search can only add pods to those.
"""
