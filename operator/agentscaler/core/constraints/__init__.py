"""The bounds that keep a setting away from what the load needs, each with its cause."""
