"""Helpers that apply the user's ranges to the values of the cache and the circuit breaker.

The user gives each tuned value a *range*, which is a minimum and a maximum. No decision leaves that range. A
`CachePolicy` or `BreakerPolicy` has each range under the same field name as the value that it bounds, so one function
can process all values of either setting.

Example: `CachePolicy.max_bytes` is 64 to 256 MiB, and the user has set no range for `ttl_seconds`. `clamp_to_ranges`
turns a cache of 512 MiB and 900 s into one of 256 MiB whose TTL is left to the agent.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from agentscaler.core.model.policy import BreakerPolicy, CachePolicy, Range
from agentscaler.core.model.settings import Breaker, Cache
from agentscaler.core.model.values import replace

_Values = TypeVar("_Values", Cache, Breaker)


def map_values(
    values: _Values, policy: CachePolicy | BreakerPolicy, rule: Callable[[Range, int | None], int | None]
) -> _Values:
    """Replace each value that can have a range by `rule(range, value)`. A value whose range is unset becomes None."""
    old_values = vars(values)
    new_values = {
        name: None if bounds is None else rule(bounds, old_values[name])
        for name, bounds in vars(policy).items()
        if name in old_values  # The policy also has fields that are not ranges, such as its mode.
    }
    return replace(values, **new_values)


def clamp_to_ranges(values: _Values, policy: CachePolicy | BreakerPolicy) -> _Values:
    """Return the values clamped to the user's ranges."""
    return map_values(values, policy, lambda bounds, value: None if value is None else bounds.clamped(value))
