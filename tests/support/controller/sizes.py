"""Pod sizes that a user has written."""

from __future__ import annotations

THEIRS = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"}
