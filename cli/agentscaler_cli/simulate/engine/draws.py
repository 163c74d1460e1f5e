"""Random numbers inside the kernel. They come from a seeded table, so that a simulation is reproducible."""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import inlined
from agentscaler_cli.simulate.engine.state import State


@inlined
def request_draw(s: State, r: int) -> float:
    """Return the uniform draw of request `r`, which is the same under every policy."""
    return float(s.draws[0, r % c.DRAWS])


@inlined
def pod_draw(s: State, p: int, turn: int) -> float:
    """Return one of the uniform draws of a pod. The n-th pod gets the same ones under every policy."""
    return float(s.draws[1, -1 - (s.pod_ints[p, c.ORDINAL] + turn * c.MAX_PODS + turn) % c.DRAWS])


@inlined
def next_draw(s: State) -> float:
    """Return the next uniform draw for anything that does not belong to one request."""
    s.ints[c.DRAWN] += 1
    return float(s.draws[1, s.ints[c.DRAWN] % c.DRAWS])
