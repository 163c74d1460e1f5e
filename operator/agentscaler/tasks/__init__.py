"""Concurrent work in which a slow task delays no other."""
