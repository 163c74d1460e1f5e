"""How runs use a pod's memory, how many of them fit, and whether the memory leaks.

A *run* is one request to the agent, and the *workers* are the runs that one pod admits at a time. The operator uses
these estimates to choose the workers and the replicas so that no pod is OOMKilled.

The memory model. Start with `footprint`:

- `footprint` defines the *memory line*: a pod uses a base amount, plus an amount for each run.
- `regression` updates that line with each scrape.
- `growth` notices sooner than the line that all runs have become larger.
- `response` checks whether memory rises and falls with the runs at all.

What fits into a pod:

- `fit` gives the most workers that fit, and `fit_without_line` does so until there is a memory line.
- `kills` caps the workers after OOM kills.
- `outliers` gives the runs that leave room for an occasional large one.
- `crowding` gives the replicas instead, if the operator cannot limit the runs in a pod. It relies on `run_size`.
- `nesting` gives the runs that a gate may start above its workers, when all its runs wait for other runs.
- `usage` records the highest memory and CPU use, from which the command line recommends a pod size.

The package `leak` finds memory that grows without end, and says how soon a pod has to be replaced.
"""
