"""End-to-end scenarios on a real cluster. Run them with ``make e2e``."""
