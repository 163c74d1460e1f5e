"""The tuning of each setting against fixed values."""
