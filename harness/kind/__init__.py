"""A real cluster on kind, with containers, a kubelet and cgroups.

``images`` builds this repository's images with Docker, ``lifecycle`` creates a cluster with them, and ``cluster`` is
the interface for scenarios. ``python -m harness.kind up`` keeps a cluster running. ``host`` falls back to
``bare_host`` on machines without Docker or without access to a registry.
"""
