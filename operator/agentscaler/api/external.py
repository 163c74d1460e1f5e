"""`externalDemand`: scaling on a metric outside the agent, read with a PromQL template of the administrator."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Final

from pydantic import Field

from agentscaler.api.rules import Checked, Model, Rule
from agentscaler.api.values import DnsLabel, TargetPerReplica

_PARAMETER: Final = r"^[a-zA-Z_][a-zA-Z0-9_]*$"
_FILLED: Final = ("namespace", "name")


def _are_names(parameters: Mapping[str, str]) -> bool:
    return all(re.fullmatch(_PARAMETER, name) for name in parameters)


class ExternalDemand(Model):
    """Load that waits outside the agent, for example in a message broker."""

    template: DnsLabel
    """Name of a PromQL template in the demandTemplates of the operator's Prometheus server configuration."""
    parameters: (
        Annotated[
            dict[str, Annotated[str, Field(max_length=256)]],
            Field(max_length=8),
            Checked(
                rules=(
                    Rule(
                        f"self.all(name, name.matches('{_PARAMETER}'))",
                        "parameter names may contain only letters, digits and '_', and must not start with a digit",
                        _are_names,
                    ),
                    Rule(
                        "!('namespace' in self) && !('name' in self)",
                        "the parameters namespace and name are filled in by the operator: remove them",
                        lambda parameters: not parameters.keys() & set(_FILLED),
                    ),
                )
            ),
        ]
        | None
    ) = None
    """Values for the template's placeholders, such as a queue name. They are inserted literally."""
    target_per_replica: TargetPerReplica
    """Target value of the metric per pod, for example 20 messages. Write a fraction as a string: "0.5"."""
