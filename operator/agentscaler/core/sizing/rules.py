"""The rules that set the replica count, in the words that the user reads.

A *constraint* only bounds the count, and has its texts in `constraints.causes` and `constraints.remedies`. This file
has the texts of all other rules, and no logic. docs/reference/replica-rules.md is generated from both kinds, and `make
check` fails if that page omits a rule.

Example: a broker has 50 jobs, and a pod handles 10. The rule `external-demand` proposes 5 replicas. The user can
change that with `targetPerReplica`.
"""

from __future__ import annotations

from enum import Enum, unique

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.remedies import REMEDIES


@unique
class Rule(Enum):
    """A rule that proposes or sets the replica count.

    Each member has the `reasons` that its decisions can have, and a `remedy` that says what would change its result.
    The docstring below the member tells users what the rule is for.

    Do not rename a member. Its name is the label that the documentation shows and that decision records store.
    """

    LOAD = (
        (Reason.DEMAND, Reason.BURST),
        "The count follows the load. To keep more pods, raise spec.tuning.replicas.min.",
    )
    """Make room for the runs that are expected when a new pod is ready, plus headroom."""
    EXTERNAL_DEMAND = (
        (Reason.EXTERNAL_DEMAND,),
        "The count follows the queue and spec.tuning.replicas.externalDemand.targetPerReplica.",
    )
    """Take the jobs that wait or run in a message broker."""
    WAKE = (Reason.WAKING,), REMEDIES[Cause.HELD_REQUEST]
    """Serve the requests that wait for a sleeping service."""
    BACKGROUND_RUNS = (
        (Reason.BACKGROUND_RUNS,),
        "Set spec.tuning.workers.initial to the background runs that one pod can serve.",
    )
    """Make room for runs that continue after their response."""
    OBJECTIVE = (
        (Reason.LATENCY_OBJECTIVE, Reason.ERROR_OBJECTIVE, Reason.CAPACITY_TRIAL),
        "To run fewer pods, let a pod serve more runs, or relax spec.objectives. The operator retests the limit.",
    )
    """Keep the rate per pod below one at which runs have failed or become slow, if more pods have helped."""
    MEMORY_OF_RUNS = (
        (Reason.MEMORY_LIMITED,),
        "Raise the container's memory limit, or add spec.gate, which limits the runs in a pod.",
    )
    """Keep the busiest pod within its memory if nothing limits its runs."""
    PEAK_RUNS = (Reason.DEMAND,), "If a pod can serve more runs, set spec.tuning.workers.initial to that number."
    """Keep pods of unknown capacity clearly below the most runs that one has been seen to have."""
    PILE_UP = (Reason.DEMAND,), "Wait for the result of the test, and check why runs have become slow."
    """Test whether more pods help while slow runs pile up inside the agent."""

    STOP = (Reason.SCALED_TO_ZERO,), "Set spec.replicas to 1 or more. If you scaled the workload to 0, scale it up."
    """Keep a service at zero if you have scaled it to zero. No need or constraint applies then."""
    EDITED_COUNT = (Reason.RESTARTED_FROM_SIZE,), "To keep a fixed count, set spec.tuning.replicas.mode to Off."
    """Continue from the count to which you have changed spec.replicas. All other rules take it as the current count."""
    SCALE_TO_ZERO = (
        (Reason.IDLE, Reason.SCHEDULED),
        "To keep a pod, raise spec.tuning.replicas.min, or the minimum of the active schedule.",
    )
    """Propose no pods for an unused service whose minimum is zero, instead of any need."""
    UNKNOWN_LOAD = (Reason.HOLDING_UNKNOWN,), REMEDIES[Cause.UNKNOWN_DEMAND]
    """Propose the current count while the load is unknown. Only work outside the pods' runs can need more."""
    LEAK_REPLACEMENT = (Reason.MEMORY_LEAK,), "Fix the leak, or set spec.replaceLeakingPods to false."
    """Add a pod, and then remove one that leaks memory. This applies after the guards, but within your bounds."""

    MODE = (Reason.RECOMMEND_ONLY, Reason.MANUAL), REMEDIES[Cause.MODE]
    """In the modes Recommend and Off, apply spec.replicas if you have set it, and otherwise keep the current count."""
    PAUSED = (Reason.PAUSED,), REMEDIES[Cause.PAUSED]
    """In mode Auto, keep the current count during a pause. Your minimum and maximum still apply."""
    OTHER_WRITER = (Reason.HOLDING_CONFLICT,), REMEDIES[Cause.OTHER_WRITER]
    """Remove no pod while something else sets the count. Some conflicts also rule out a scale-out."""
    FORCED_WAKE = (), "To have no pods, set spec.replicas to 0."
    """Start one pod of a sleeping service if a mode, a pause or a conflict would keep a request from waking it."""

    BLOCKED_SLEEPER = (), "Follow the message of the condition Stalled."
    """Start one pod of a sleeping service that gets no decisions until you act."""
    ABANDONED_SLEEPER = (), "Correct or recreate the AgentDeployment, or scale the Deployment yourself."
    """Start one pod of a sleeping Deployment whose AgentDeployment is invalid or has been deleted."""
    LAST_VERSION = (), "If the new version does not start, fix it or roll it back."
    """Start one pod of the old ReplicaSet to wake an adopted Deployment whose template has changed during sleep."""

    def __init__(self, reasons: tuple[Reason, ...], remedy: str) -> None:
        self.reasons = reasons
        self.remedy = remedy
        self.label = self.name.lower().replace("_", "-")
