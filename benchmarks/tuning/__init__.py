"""Cache and breaker tuning against fixed values."""
