"""Everything that is known about a workload whose input is wanted."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from agentscaler.files.manifest_objects import Body
from agentscaler.signals.survey import Survey
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.workload.model import Workload

_REFERENCE: Final = re.compile(r"\$[({]?(\w+)[)}]?")


@dataclass(frozen=True)
class Subject:
    """A live workload, its autoscaler, and what Prometheus has about it."""

    draft: Draft
    """The conversion of the autoscaler."""
    live: Workload
    survey: Survey
    inherited_variables: Mapping[str, str] = field(default_factory=dict)
    """The agent's environment variables from ConfigMaps."""
    monitor_labels: Mapping[str, str] | None = None
    """The labels that the cluster's Prometheus requires of a PodMonitor. None if they are unknown."""

    @property
    def workload(self) -> Body:
        """The workload's own object."""
        return self.live.body

    @property
    def agent(self) -> Body:
        """The agent's container."""
        return self.live.agent

    @property
    def worker_sign(self) -> str:
        """Why the agent looks like a queue worker, or ""."""
        return self.live.worker_sign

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
