"""The operator process: its configuration and its lifecycle."""
