"""The value that the load needs for each of the four settings."""
