"""`agentscaler crds`: prints the CRD."""

from __future__ import annotations

import sys

from agentscaler.api import crd


def crds() -> None:
    """Print the CustomResourceDefinition. Install it with `agentscaler crds | kubectl apply --server-side -f -`."""
    sys.stdout.write(crd.to_yaml(crd.render()))
