"""The API server client: requests, errors, RBAC checks and leader election."""
