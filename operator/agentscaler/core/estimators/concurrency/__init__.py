"""How many concurrent runs a pod can serve at full speed. Start with `capacity`."""
