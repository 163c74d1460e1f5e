"""How much work there is, and where it waits. Start with `load`."""
