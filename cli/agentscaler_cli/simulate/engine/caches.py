"""The LRU cache of each pod, which starts empty."""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import State

NOT_CACHED = -1


@compiled
def has_cache(state: State, pod: int) -> bool:
    """Return whether a cache is simulated for this pod."""
    return bool(state.constants[layout.ITEM_MB] > 0 and pod < state.newer.shape[0])


@compiled
def is_cached(state: State, pod: int, request: int) -> bool:
    """Return whether the pod caches the first item of the request."""
    first = state.item_offsets[request]
    if not has_cache(state, pod) or first == state.item_offsets[request + 1]:
        return False
    return bool(state.older[pod, state.items[first]] != NOT_CACHED)


@compiled
def clear_cache(state: State, pod: int) -> None:
    """Empty the pod's cache. The last index of the linked lists is their sentinel in both directions."""
    state.pods[pod, layout.CACHE_MB] = 0.0
    if not has_cache(state, pod):
        return
    end = state.newer.shape[1] - 1
    for item in range(end):
        state.older[pod, item] = NOT_CACHED
    state.older[pod, end] = end
    state.newer[pod, end] = end


@compiled
def _take_out(state: State, pod: int, item: int) -> None:
    older = state.older[pod, item]
    newer = state.newer[pod, item]
    state.newer[pod, older] = newer
    state.older[pod, newer] = older
    state.older[pod, item] = NOT_CACHED
    state.pods[pod, layout.CACHE_MB] -= state.constants[layout.ITEM_MB]


@compiled
def shrink_cache(state: State, pod: int) -> None:
    """Evict items until the cache is within its current limit."""
    if not has_cache(state, pod):
        return
    end = state.newer.shape[1] - 1
    while state.pods[pod, layout.CACHE_MB] > state.world[layout.CACHE_LIMIT_MB] and state.newer[pod, end] != end:
        _take_out(state, pod, state.newer[pod, end])
        state.counters[pod, layout.CACHE_EVICTIONS] += 1


@compiled
def look_up(state: State, pod: int, request: int) -> float:
    """Return the input tokens that the cache saves for the request: those of its leading cached items.

    Afterwards, the request's items are the most recently used ones.
    """
    if not has_cache(state, pod):
        return float(state.base_cached[request])
    end = state.newer.shape[1] - 1
    leading = True
    spared = 0.0
    for at in range(state.item_offsets[request], state.item_offsets[request + 1]):
        item = state.items[at]
        cached = state.older[pod, item] != NOT_CACHED
        leading = leading and cached
        if leading:
            spared += state.item_tokens[request]
        if cached:
            _take_out(state, pod, item)
            state.counters[pod, layout.CACHE_HITS] += 1
        else:
            state.counters[pod, layout.CACHE_MISSES] += 1
        newest = state.older[pod, end]
        state.older[pod, item] = newest
        state.newer[pod, item] = end
        state.newer[pod, newest] = item
        state.older[pod, end] = item
        state.pods[pod, layout.CACHE_MB] += state.constants[layout.ITEM_MB]
    shrink_cache(state, pod)
    return float(min(spared, state.input_tokens[request]))
