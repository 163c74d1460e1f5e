"""Queue workers with a real Redis, redis_exporter, Celery and BullMQ."""
