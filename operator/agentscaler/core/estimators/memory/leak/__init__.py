"""Do the pods leak memory, and how soon do they have to be replaced?

These modules only judge the memory. `sizing.replacement` replaces the pods.

Modules, in reading order:

- `detection` reports a leak until it is disproved.
- `climb` records how memory has risen. `evidence` finds a leak in that, with the checks of `shape`.
- `heap_limit` recognizes a leak that ends at the heap limit of the agent's runtime.
- `deadline` says how soon a leaking pod has to be replaced.
- `kept_pod` lets one pod stay for longer, to show whether its growth ends.
- `recovery` returns the workers that a leak has cost.
"""
