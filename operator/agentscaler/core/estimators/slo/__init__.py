"""Which objectives the service misses, and whether more pods help.

Start with `misses`, which tracks each missed objective, and then read `experiment`, which tests pods against a miss.
`lateness` and `error_budget` keep the long-term counts for the queue-wait and the error objective.
"""
