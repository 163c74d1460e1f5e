"""The simulator: runs the operator's decision core and other autoscalers on recorded loads, in virtual time."""
