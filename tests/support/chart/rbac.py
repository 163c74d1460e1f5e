"""The permissions that the chart grants, on a real API server."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import NamedTuple

from tests.support.chart.helm import Json

SYSTEM = "rbac-system"
API = "rbac.authorization.k8s.io"


class Permission(NamedTuple):
    """One verb on one resource."""

    group: str
    resource: str
    verb: str

    @property
    def account(self) -> str:
        """The ServiceAccount that has every permission except this one."""
        return f"no-{self.verb}-{self.resource}".replace("/", "-")


def without(role: Json, permission: Permission) -> Json:
    """Return the role without one permission."""
    less = copy.deepcopy(role)
    for rule in less["rules"]:
        if (rule["apiGroups"], rule["resources"]) == ([permission.group], [permission.resource]):
            rule["verbs"] = [verb for verb in rule["verbs"] if verb != permission.verb]
    less["rules"] = [rule for rule in less["rules"] if rule["verbs"]]
    return less


def bound(roles: list[Json], account: str) -> Iterator[Json]:
    """Yield a ServiceAccount, the roles and their bindings."""
    yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account, "namespace": SYSTEM}}
    for role in roles:
        metadata = {"name": account, "namespace": role["metadata"]["namespace"]}
        yield role | {"metadata": metadata}
        yield {
            "apiVersion": f"{API}/v1",
            "kind": "RoleBinding",
            "metadata": metadata,
            "roleRef": {"apiGroup": API, "kind": "Role", "name": account},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": SYSTEM}],
        }
