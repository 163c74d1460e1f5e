"""The reuse of a pure function's last result."""

from __future__ import annotations

from agentscaler.core.model.values import last_result


def test_result_is_reused_only_for_the_same_arguments() -> None:
    calls = []

    @last_result
    def scaled(values: tuple[int, ...], factor: int = 1) -> int:
        calls.append(factor)
        return factor * sum(values)

    first, second = (1, 2), (3, 4)
    results = [scaled(first), scaled(first), scaled(first, 2), scaled(first), scaled(first, factor=3), scaled(second)]
    assert results == [3, 3, 6, 3, 9, 7]
    assert calls == [1, 2, 1, 3, 1]
