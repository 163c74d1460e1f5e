"""A prompt uses up its attempts only by failing again and again."""

from __future__ import annotations

from agentscaler_gate.egress.failing_prompts import MAX_SERVER_ERRORS, FailingPrompts


def test_successive_failures_use_up_the_attempts():
    prompts = FailingPrompts()
    for second in range(MAX_SERVER_ERRORS):
        assert not prompts.fails_alone("prompt", worked_at=100.0)
        prompts.failed("prompt", sent_at=second, now=second + 0.1)
    assert prompts.fails_alone("prompt", worked_at=100.0)


def test_concurrent_calls_with_the_same_prompt_count_once():
    prompts = FailingPrompts()
    for call in range(16):
        prompts.failed("prompt", sent_at=0.001 * call, now=0.1 + 0.001 * call)
    assert not prompts.fails_alone("prompt", worked_at=100.0)
