"""Everything that is known about a workload whose input is wanted."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from agentscaler.api.agent import agent as default_agent
from agentscaler.files.manifest_objects import Body, at
from agentscaler.signals.survey import Survey
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.inject.suitability import worker_sign
from agentscaler_cli.workload.ports import served_port

_REFERENCE: Final = re.compile(r"\$[({]?(\w+)[)}]?")


@dataclass(frozen=True)
class Subject:
    """A live workload, its autoscaler, and what Prometheus has about it."""

    draft: Draft
    """The conversion of the autoscaler."""
    workload: Body
    survey: Survey
    services: Sequence[Body] = ()
    """Those of the namespace."""
    inherited_variables: Mapping[str, str] = field(default_factory=dict)
    """The agent's environment variables from ConfigMaps."""
    monitor_labels: Mapping[str, str] | None = None
    """The labels that the cluster's Prometheus requires of a PodMonitor. None if they are unknown."""
    claims: Sequence[Body] = ()
    """The PersistentVolumeClaims that all pods mount."""
    siblings: Mapping[str, Body] = field(default_factory=dict)
    """The other adopted workloads of its Helm release, by the name of their AgentDeployment."""

    @cached_property
    def agent(self) -> Body:
        """The agent's container."""
        return agent_of(self.workload)

    @cached_property
    def port(self) -> int | None:
        """The agent's port to which a Service sends requests."""
        return served_port(self.workload, self.agent, self.services)

    @cached_property
    def worker_sign(self) -> str:
        """Why the agent looks like a queue worker, or ""."""
        return worker_sign(self.workload, self.agent, self.port, self.services) if self.agent else ""

    @cached_property
    def variables(self) -> Mapping[str, str]:
        """The agent's environment variables. One that refers to another object is empty."""
        own = {each["name"]: each.get("value") or "" for each in self.agent.get("env") or ()}
        return {**self.inherited_variables, **own}

    @cached_property
    def words(self) -> Sequence[str]:
        """The words of the agent's command, including those of a script that it passes to a shell."""
        arguments = [*(self.agent.get("command") or ()), *(self.agent.get("args") or ())]
        return [word for each in arguments for word in _split(each)]

    @cached_property
    def expanded_words(self) -> Sequence[str]:
        """Those words with the values of the variables that they name. A reference to an unknown value stays."""
        return [_REFERENCE.sub(lambda found: self.variables.get(found[1]) or found[0], each) for each in self.words]


def agent_of(workload: Body) -> Body:
    """Return the agent's container, or an empty mapping if the workload has no pod template."""
    template = at(workload, "spec", "template")
    containers: dict[str, Body] = {each["name"]: each for each in at(template, "spec", "containers") or ()}
    return containers.get(default_agent(list(containers), at(template, "metadata", "annotations")), {})


def option(words: Sequence[str], short: str, long: str) -> str:
    """Return the last value of an option. An earlier `-c` is that of the shell."""
    for word, following in reversed(list(zip(words, [*words[1:], ""], strict=False))):
        if word in {short, long}:
            return following
        if word.startswith((f"{long}=", short)):
            return word.removeprefix(f"{long}=").removeprefix(short)
    return ""


def _split(argument: str) -> list[str]:
    try:
        return shlex.split(argument)
    except ValueError:  # An argument that no shell reads can have a single quotation mark.
        return argument.split()
