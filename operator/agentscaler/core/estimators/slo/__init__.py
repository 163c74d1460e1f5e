"""Which objectives are missed, and whether more pods help. Start with `misses`."""
