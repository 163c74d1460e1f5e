"""After a restart: the work of the last minutes, from what Prometheus still knows."""

from __future__ import annotations

from agentscaler.core.learn import look_around
from agentscaler.core.memory import Memory, Sample
from agentscaler.core.observation import Observation
from agentscaler.core.policy import Policy
from agentscaler.core.replicas import remember_work
from agentscaler.core.settings import Settings
from agentscaler.core.target import Target
from agentscaler.core.values import replace


def restore(
    policy: Policy,
    target: Target,
    history: tuple[Observation, ...],
    memory: Memory,
    *,
    in_force: Settings | None = None,
) -> Memory:
    """The memory under which no pod goes earlier than it would have.

    Args:
        policy: the effective policy.
        target: live facts.
        history: past observations, oldest first; the demand signals suffice.
        memory: what status held, or `Memory()`.
        in_force: settings that pods are known to work under (from the live ConfigMap); they weigh more than status,
            which may be a decision older.
    """
    known = memory = memory if in_force is None else replace(memory, settings=in_force)
    for past in history:
        # What status holds has seen these minutes already: only their work is news.
        s = look_around(policy, target, past, replace(memory, learned=known.learned), past.evaluated_at)
        memory = replace(memory, last_minutes=remember_work(s, s.memory).last_minutes, decided_at=past.evaluated_at)
    needs = (Sample(history[-1].evaluated_at, float(target.replicas)),) if history else ()
    return replace(known, last_minutes=memory.last_minutes, needs=needs, known_since=None)
