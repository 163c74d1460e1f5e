"""How runs use a pod's memory, and how many of them fit. Start with `footprint`."""
