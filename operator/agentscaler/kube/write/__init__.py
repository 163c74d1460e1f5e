"""Applies decisions and reports the result in status and events."""
