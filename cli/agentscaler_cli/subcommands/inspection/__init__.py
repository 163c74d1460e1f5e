"""The commands that show what the operator does: `status`, `explain`, `history` and `replay`."""
