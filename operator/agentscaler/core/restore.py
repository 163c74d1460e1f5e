"""How does a restarted operator find out what the load was before its restart?

The *controller state* is what the operator remembers about a service from one decision to the next. Most of it is
stored in the object's status. The *transient fields* are not, such as the load of the last minutes. Without them, the
operator could remove pods that a recent burst has needed.

Prometheus still has the metrics of those minutes. `restore` replays them through `learn.build_context`, and keeps only
the transient fields of the result. All other fields come from the stored state. The previous operator has already
learned those from the same metrics, which must not count twice.

Example: a burst needed 15 pods one minute before the restart, and the load is low now. The replay puts that burst back
into the history of the load. The stabilization window of 3 minutes then keeps the 15 pods, as it would have without the
restart.
"""

from __future__ import annotations

from agentscaler.core.learn import build_context
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.runs import NO_RUNS
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState, with_transient_fields
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace


def restore(
    policy: Policy,
    target: Target,
    history: tuple[Observation, ...],
    stored: ControllerState,
    applied: Settings | None = None,
) -> ControllerState:
    """Rebuild the transient fields of the controller state after a restart of the operator.

    Args:
        policy: The user's spec, with every default filled in.
        target: The live state of the workload.
        history: The past metrics that Prometheus still has, one observation for each point in time, oldest first.
        stored: The state from the object's status.
        applied: The settings in the pods. They take precedence over the status, which may be one decision behind.
    """
    stored = replace(stored, settings=applied or stored.settings)
    state = stored
    for observation in history:
        ctx = build_context(policy, _target_at(target, observation), observation, state, observation.evaluated_at)
        # Keep the transient fields from this observation, and discard whatever else the estimators have learned again.
        state = with_transient_fields(stored, ctx.state)
        # The next observation needs these two times, to see how much time has passed and how long metrics were partial.
        state = replace(state, decided_at=ctx.now, partial_since=ctx.state.partial_since)

    # Like any long gap between two decisions, a restart delays a scale-in in two ways. The current replica count is
    # recorded as needed, so that the stabilization window keeps it. And without `known_since`, a scale-in waits for new
    # metrics. `recalled_since` says for how long the replayed metrics have been complete.
    replica_history = (Sample(history[-1].evaluated_at, float(target.replicas)),) if history else ()
    return replace(
        with_transient_fields(stored, state),
        replica_history=replica_history,
        known_since=None,
        recalled_since=state.known_since,
    )


def _target_at(target: Target, observation: Observation) -> Target:
    """Return the workload as it should count for a past observation.

    The service may have had fewer pods at that time. If today's ready pods were compared with the pods that reported
    metrics then, the observation would seem to be incomplete. Which release had the runs of that time is unknown.
    """
    reporting_pods = int(observation.value(SignalName.PODS_REPORTING) or 0)
    return replace(target, ready_replicas=min(target.ready_replicas, reporting_pods), pods=(), release_runs=NO_RUNS)
