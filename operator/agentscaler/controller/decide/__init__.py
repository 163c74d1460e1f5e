"""Stage 3, decide: the only caller of the core. It does no I/O."""
