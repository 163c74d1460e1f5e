"""Adds the gate to workloads that a chart or a GitOps tool owns, by editing their manifests. Pure."""
