"""The permissions that the chart grants, on a real API server."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from functools import partial
from itertools import product
from typing import NamedTuple

from harness.administrator import checked
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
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


def grant(cluster: ControlPlane, roles: list[Json], account: str) -> None:
    """Bind the roles to a ServiceAccount, and wait until the authorizer, which sees them with a delay, has them all."""
    cluster.apply(list(bound(roles, account)))
    for role in roles:
        for rule in role["rules"]:
            for group, resource, verb in product(rule["apiGroups"], rule["resources"], rule["verbs"]):
                kind, _, subresource = resource.partition("/")
                attributes = {"namespace": role["metadata"]["namespace"], "name": rule.get("resourceNames", [""])[0]}
                attributes |= {"group": group, "resource": kind, "subresource": subresource, "verb": verb}
                allowed = partial(is_allowed, cluster, f"system:serviceaccount:{SYSTEM}:{account}", attributes)
                wait_until(allowed, WAIT_TIMEOUT_SECONDS, f"the permission to {verb} {resource}")


def is_allowed(cluster: ControlPlane, user: str, attributes: Json) -> bool:
    spec = {"user": user, "resourceAttributes": attributes}
    review = cluster.request("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})
    return bool(checked(review)["status"]["allowed"])
