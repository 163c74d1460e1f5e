"""Tracks whether the gates find each other through the peer Service. No I/O."""

from __future__ import annotations

from typing import Final

from agentscaler.controller.status.facts import Inputs, PeerHealth, Peers
from agentscaler.controller.write_progress import PeerProgress
from agentscaler.core.model.observation import Health, SignalName

TOLERANCE_SECONDS: Final = 60.0
"""How long gates may fail to see each other before that is reported. Every starting or ending pod causes a gap."""


def track_peers(inputs: Inputs, progress: PeerProgress) -> Peers:
    """Return the state of the shared queue, and note in `progress` since when sharing has been failing."""
    if progress.problem is not None or (inputs.shares_queue and inputs.lacks_peer_args):
        return Peers(None, progress.problem, progress.retry)
    health = _health(inputs) if inputs.shares_queue else None
    if health is None or health is PeerHealth.CONNECTED:
        progress.failing_since = None
        return Peers(health, retrying=progress.retry)
    if progress.failing_since is None or inputs.now < progress.failing_since:
        progress.failing_since = inputs.now
    is_lasting = inputs.now - progress.failing_since >= TOLERANCE_SECONDS
    return Peers(health if is_lasting else None, retrying=progress.retry)


def _health(inputs: Inputs) -> PeerHealth | None:
    """Return what this observation says about the peers, or None if it says nothing."""
    observation = inputs.observation
    # A dead gate makes all signals Partial, so the values of the other gates have to count.
    pods, links = observation.at_least(SignalName.PODS_REPORTING), observation.at_least(SignalName.PEER_LINKS)
    if not pods or inputs.live.workload is None:
        return None
    if observation.signal(SignalName.PEER_LINKS).health is Health.EMPTY:
        return PeerHealth.INCOMPATIBLE
    if links is None:
        return None
    if observation.at_least(SignalName.PEER_DISCOVERY_FAILING):
        return PeerHealth.DISCOVERY_FAILED
    if observation.at_least(SignalName.PEERS_INCOMPATIBLE):
        return PeerHealth.INCOMPATIBLE
    # The Service lists a pod as soon as it has an address, which can be minutes before its gate starts.
    starting = sum(not (pod.ready or pod.was_ready) for pod in inputs.live.pods)
    started = max(pods - starting, 1)
    if (observation.at_least(SignalName.PEERS_UNREACHABLE) or 0) > starting or links < started * (started - 1):
        return PeerHealth.UNREACHABLE
    return PeerHealth.CONNECTED
