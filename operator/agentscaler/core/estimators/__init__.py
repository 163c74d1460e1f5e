"""What the operator infers from the signals: load, memory use, capacity, routing and the provider's health."""
