"""The user's ranges for the values of the cache and the breaker. No limit overrides them.

A `CachePolicy` or `BreakerPolicy` has a range under the same name as each value that the user can bound.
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
        if name in old_values
    }
    return replace(values, **new_values)


def clamp_to_ranges(values: _Values, policy: CachePolicy | BreakerPolicy) -> _Values:
    """Return the values clamped to the user's ranges."""
    return map_values(values, policy, lambda bounds, value: None if value is None else bounds.clamped(value))
