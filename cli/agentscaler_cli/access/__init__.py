"""Reaches the API server, Prometheus and the operator, and turns their failures into errors with a remedy."""
