"""One model of a workload for all commands."""
