"""Stored formats that later versions must be able to read: the settings file, controller state and decision records.

All migrations are here. `state_versions` has those that need only the stored data, and `live_migrations` the others.
"""
