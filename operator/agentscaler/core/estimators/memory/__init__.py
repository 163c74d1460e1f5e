"""How runs use a pod's memory, how many of them fit, and whether the memory leaks.

The memory model. Start with `footprint`:

- `footprint` defines the memory line: a base plus an amount per run.
- `regression` adds each scrape to that line.
- `growth` notices sooner than the line that all runs have become larger.
- `response` checks whether memory follows the runs at all.

What fits into a pod:

- `fit` gives the most workers, and `kills` caps them after OOM kills.
- `crowding` gives the replicas instead, if no worker limit protects the pods.
- `nesting` gives the runs that a gate may start above its workers.
- `usage` collects the peaks behind a recommended pod size.

Leaks. Start with `leak_detection`:

- `climb` records how memory has risen, and `leak_shape` checks whether that looks like a leak.
- `leak_detection` reports a leak until it is disproved. `ceiling` recognizes one that ends at a heap limit.
- `leak` says how long a leaking pod may stay, and how many runs still fit into it.
"""
