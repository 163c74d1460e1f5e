"""Generate the tables of permissions in docs/operations/security.md from the chart's templates.

The templates are read as text, so that `make generate` needs no Helm. The comment above a rule is its purpose.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from hack import markdown

_RULE: Final = re.compile(
    r"(?P<comment>(?:^ *#.*\n)*) *- apiGroups: \[(?P<group>.*)\]\n"
    r" *resources: \[(?P<resource>.*)\]\n"
    r"(?P<names> *resourceNames:(?s:.*?))? *verbs: \[(?P<verbs>.*)\]",
    re.MULTILINE,
)
_OPTIONAL_VERB: Final = re.compile(r"\{\{ if \.Values\.(?P<value>[\w.]+) \}\}, (?P<verb>\w+)\{\{ end \}\}")
_HEADER: Final = ("API group", "Resource", "Verbs", "Purpose")


class Permission(NamedTuple):
    """One rule of a role. A group or a resource that comes from a Helm value is a placeholder in upper case."""

    group: str
    resource: str
    verbs: str
    """As the template has them, including a verb that depends on a Helm value."""
    names: str
    """The text of `resourceNames`, or an empty string if the rule covers all objects."""
    purpose: str


def generate(root: Path) -> Iterator[str]:
    """Yield the generated blocks of the page."""
    templates = root / "charts" / "agentscaler" / "templates"
    yield "In every watched namespace, the role `agentscaler-operator` grants these permissions:"
    yield markdown.table(_HEADER, map(_row, permissions((templates / "_rules.tpl").read_text(encoding="utf-8"))))
    roles = (templates / "rbac.yaml").read_text(encoding="utf-8")
    yield "In the operator's own namespace, the Role `agentscaler-lease` grants these for leader election:"
    yield markdown.table(_HEADER, map(_row, permissions(roles.partition(".Values.leaderElection.enabled")[2])))


def permissions(template: str) -> list[Permission]:
    """Return the rules of a template.

    Raises:
        ValueError: A rule has a form that this module cannot read, and would be missing from the page.
    """
    rules = list(_RULE.finditer(template))
    if not rules or len(rules) != template.count("apiGroups:"):
        raise ValueError("Write each RBAC rule as apiGroups, resources and verbs, each with a list on one line.")
    return [
        Permission(
            "GROUP" if "{{" in rule["group"] else rule["group"].strip('"'),
            "RESOURCE" + "/scale" * ("/scale" in rule["resource"]) if "{{" in rule["resource"] else rule["resource"],
            rule["verbs"],
            rule["names"] or "",
            " ".join(rule["comment"].replace("#", " ").split()),
        )
        for rule in rules
    ]


def _row(permission: Permission) -> tuple[str, ...]:
    resource, purpose = f"`{permission.resource}`", "As in the row above."
    if "-shard-" in permission.names:
        resource += ", only `agentscaler-shard-N`"
    elif permission.names:
        resource += ", only `agentscaler`"
        purpose = "The Lease with which the operator's pods elect their leader."
    return (
        f"`{permission.group}`" if permission.group else "Core",
        resource,
        _OPTIONAL_VERB.sub(r", and \g<verb> with `\g<value>`", permission.verbs),
        markdown.escape(permission.purpose) or purpose,
    )
