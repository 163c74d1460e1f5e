"""Which runs the removal of a pod would interrupt."""
