"""Checks that the CRD in the cluster has every field that this operator uses.

With an older CRD, the API server silently drops unknown fields: the user's settings have no effect, and status is
written on every pass. The check reads OpenAPI instead of the CRD, because that needs no RBAC permission.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from typing import Any, Final

from agentscaler.api import crd
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError

_PATH: Final = f"/openapi/v3/apis/{crd.API_VERSION}"
_KIND: Final = {"group": crd.GROUP, "version": crd.VERSION, "kind": crd.KIND}
_WAIT_SECONDS: Final = 10
"""OpenAPI lags a change of the CRD by a second or two."""

logger = logging.getLogger(__name__)


async def require(api: KubeApi) -> str:
    """Return the CRD's problem and its remedy; empty if it has all fields or cannot be checked.

    Args:
        api: The API server.
    """
    for _ in range(_WAIT_SECONDS):
        lacking = await _lacking(api)
        if not lacking:
            return ""
        await asyncio.sleep(1)
    return (
        f"The CRD {crd.NAME} is outdated: it lacks {', '.join(lacking)}. Upgrade it with "
        "`helm upgrade` (crds.install: true), or with `agentscaler crds | kubectl apply --server-side -f -`."
    )


async def _lacking(api: KubeApi) -> list[str]:
    """Return the outermost fields that the CRD lacks."""
    try:
        document = await api.get(_PATH)
    except KubeError as error:
        logger.warning("the version of the CRD could not be checked", extra={"error": str(error)})
        return []
    schemas = (document.get("components") or {}).get("schemas") or {}
    kinds = [schema for schema in schemas.values() if _KIND in schema.get("x-kubernetes-group-version-kind", ())]
    if not kinds:
        return []
    (version,) = crd.render()["spec"]["versions"]
    needed = version["schema"]["openAPIV3Schema"]["properties"]
    served = kinds[0].get("properties") or {}
    return [path for part in ("spec", "status") for path in _differences(needed[part], served.get(part) or {}, part)]


def _differences(needed: dict[str, Any], served: dict[str, Any], path: str) -> Iterator[str]:
    known = served.get("properties") or {}
    for name, child in (needed.get("properties") or {}).items():
        if name in known:
            yield from _differences(child, known[name], f"{path}.{name}")
        else:
            yield f"{path}.{name}"
    for inner in ("items", "additionalProperties"):
        if isinstance(needed.get(inner), dict):
            yield from _differences(needed[inner], served.get(inner) or {}, path)
