"""The Kubernetes layer: reads from and writes to the API server."""
