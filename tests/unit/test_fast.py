"""The selection of tests for `make test-fast`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fast import COMPONENT, is_slow


@pytest.mark.parametrize(
    ("line", "slow"),
    [
        ("import subprocess", True),
        ("from harness.process import START_SECONDS, Process", True),
        ("from harness.process import free_port", False),
        ("from tests.closed_loop import Service", True),
        ("from tests.worlds import Loop", False),
        ("from agentscaler.simulate import policies", True),
        ("from agentscaler.simulate.engine.world import World", True),
        ("from agentscaler.simulate.baselines.hpa import Hpa", False),
        ("await\x20asyncio.create_subprocess_exec(program)", True),  # the escape keeps this file fast
        ("# import subprocess", False),
    ],
)
def test_imports_decide_whether_a_file_is_slow(tmp_path: Path, line: str, slow: bool) -> None:
    file = tmp_path / "test_new.py"
    file.write_text(f"import json\n{line}\n")
    assert is_slow(file) is slow


def test_component_tests_are_slow() -> None:
    assert is_slow(COMPONENT / "test_new.py")
    assert not is_slow(COMPONENT.parent)
