"""The sections of the part `objectives`: which agents each one takes, and how it runs them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from itertools import islice

from benchmarks.control.objectives import arms, days, scale_in
from benchmarks.control.objectives.agents import (
    FIRST_HIDDEN,
    NEVER_CURABLE,
    PlainAgent,
    plain_agent,
    with_first_token_objective,
)

Outcome = arms.Comparison | scale_in.ScaleIn | days.Varying | days.Incident
"""The results of one agent. Each has the `agent`, the operator's figures as `ours`, and one line as its text."""


@dataclass(frozen=True, slots=True)
class Section:
    """One question, and the agents that answer it."""

    name: str
    visible: int
    """The number of agents whose metrics include their wait."""
    hidden: int
    """The number of agents that hide their wait."""
    adapt: Callable[[PlainAgent], PlainAgent | None]
    """Returns a drawn agent as this section runs it, or None if the section has no use for it."""
    run: Callable[[PlainAgent], Outcome]

    def agents(self, block: int, most: int | None = None, kinds: Collection[str] = ()) -> list[PlainAgent]:
        """Return the section's agents.

        Args:
            block: the first seed of a block of seeds.
            most: at most so many agents with a visible wait, and as many with a hidden one.
            kinds: only agents of these kinds, if any are given.
        """
        found: list[PlainAgent] = []
        for first, count in ((block, self.visible), (block + FIRST_HIDDEN, self.hidden)):
            found += islice(self._adapted(first, kinds), min(count, most or count))
        return found

    def _adapted(self, first_seed: int, kinds: Collection[str]) -> Iterator[PlainAgent]:
        for agent in map(plain_agent, range(first_seed, first_seed + FIRST_HIDDEN)):
            if (not kinds or agent.kind in kinds) and (adapted := self.adapt(agent)) is not None:
                yield adapted


def _if_curable(adapt: Callable[[PlainAgent], PlainAgent]) -> Callable[[PlainAgent], PlainAgent | None]:
    return lambda agent: None if agent.kind in NEVER_CURABLE else adapt(agent)


STEADY = Section("steady", 100, 60, lambda agent: agent, arms.compare)
SCALE_IN = Section("scale-in", 50, 50, scale_in.with_spare_pods, scale_in.scale_in)
VARYING = Section("varying", 20, 10, _if_curable(days.with_varying_load), days.varying)
SLOWDOWN = Section("slowdown", 20, 10, _if_curable(days.with_slowdown), days.incident)
OUTAGE = Section("outage", 20, 10, _if_curable(days.with_outage), days.incident)
FIRST_TOKEN = Section("first-token", 20, 0, with_first_token_objective, arms.compare)
SECTIONS = {section.name: section for section in (STEADY, SCALE_IN, VARYING, SLOWDOWN, OUTAGE, FIRST_TOKEN)}
