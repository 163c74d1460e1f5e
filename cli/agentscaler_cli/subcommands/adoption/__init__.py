"""The commands that prepare an existing workload: `adopt`, `inject`, `gate --patch` and `handover`."""
