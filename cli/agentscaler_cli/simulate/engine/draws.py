"""Random numbers inside the kernel. They come from a seeded table, so that a simulation is reproducible."""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import State


@compiled
def request_draw(state: State, request: int) -> float:
    """Return the uniform draw of the request, which is the same under every policy."""
    return float(state.draws[0, request % layout.DRAWS])


@compiled
def pod_draw(state: State, pod: int, turn: int) -> float:
    """Return one of the uniform draws of a pod. The n-th pod gets the same ones under every policy."""
    return float(
        state.draws[1, -1 - (state.pod_ints[pod, layout.ORDINAL] + turn * layout.MAX_PODS + turn) % layout.DRAWS]
    )


@compiled
def next_draw(state: State) -> float:
    """Return the next uniform draw for anything that does not belong to one request."""
    state.ints[layout.DRAWN] += 1
    return float(state.draws[1, state.ints[layout.DRAWN] % layout.DRAWS])
