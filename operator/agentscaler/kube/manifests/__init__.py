"""Manifests that the operator creates: the Deployment with its gate sidecar, and the settings ConfigMap."""
