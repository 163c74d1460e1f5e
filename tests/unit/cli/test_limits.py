"""A file that exceeds a limit is refused in one line and with exit code 2, before it uses much memory or time."""

from __future__ import annotations

import gzip
import json
import re
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from agentscaler.files import limits
from agentscaler.files.yaml_files import documents
from agentscaler_cli.commands import app
from benchmarks.commands import inputs
from harness.usage import run_capped

SERVICE = "---\nkind: Service\nmetadata: {name: other}\nspec:\n"
NESTED = "[" * 5000 + "]" * 5000
INJECT = "inject --deployment=web"
SIMULATE = "simulate --policy=keda --trace FILE"
PROGRAM = """
from agentscaler.files import limits
from agentscaler_cli.commands import app
vars(limits).update(MAX_STREAM_BYTES=100 * 2**20, MAX_CELLS=100_000, MAX_CELL_CHARACTERS=2**20)
app()
"""
"""The command line, with lower values for the limits that take long to reach."""


def aliases(levels: int, value: str = "x") -> str:
    lists = (f"  l{level}: &l{level} [{', '.join([f'*l{level - 1}'] * 10)}]\n" for level in range(1, levels + 1))
    return f"{SERVICE}  l0: &l0 {value}\n{''.join(lists)}"


def repeated(head: str, row: str, mebibytes: int) -> bytes:
    return gzip.compress(head.encode()) + gzip.compress((row * (2**20 // len(row))).encode(), 1) * mebibytes


def large_spec() -> str:
    schedules = f"[&s {{days: [{'x, ' * 1000}]}}{', *s' * 1000}]"
    return f"{inputs.agent_deployment('web')}  tuning: {{replicas: {{schedules: {schedules}}}}}\n"


CASES = {
    "endless input": (INJECT, None, "limit of 64 MiB"),
    "aliases": (INJECT, lambda: aliases(9), "limit of 3,000,000 keys and values"),
    "aliases of a long text": (INJECT, lambda: aliases(5, "x" * 10_000), "aliases expanded.*limit of 64 MiB"),
    "YAML levels": (INJECT, lambda: f"{SERVICE}  a: {NESTED}\n", "line 1: .*limit of 100 levels"),
    "documents": ("adopt -f FILE", lambda: "---\n" * 10**6, "limit of 100,000 documents"),
    "JSON values": ("adopt -f FILE", lambda: repeated('{"a": [', "[],", 60), "limit of 3,000,000 keys and values"),
    "JSON levels": ("replay FILE", lambda: NESTED, "limit of 100 levels"),
    "line": ("replay FILE", lambda: repeated("", "x", 1024), "a line is larger than the limit of 64 MiB"),
    "stream": ("replay FILE", lambda: repeated("", "x" * 1023 + "\n", 1024), "limit of 100 MiB"),
    "spec": ("simulate --trace synthetic:step --policy FILE", large_spec, "more than 20000 values"),
    "cells": (SIMULATE, lambda: repeated("t_seconds,service_seconds\n", "1,5\n", 1024), "limit of 100,000 cells"),
    "text of cells": (SIMULATE, lambda: repeated("t,path\n", f"1,{'x' * 1000}\n", 1024), "cells or 1 MiB"),
    "row": (SIMULATE, lambda: repeated("t,rps\n0,1\n", '"x\n",', 1024), "limit of 1,048,576 characters"),
    "requests": (SIMULATE, lambda: "t_seconds,rps\n0,560\n43200,560\n", "limit of 20,000,000.*--scale"),
    "burstiness": (SIMULATE, lambda: "t_seconds,rps,rate_weighted_cv\n0,1,1e9\n60,1,1e9\n", "row 2.*limit of 100"),
    "offset": (SIMULATE, lambda: "t_seconds,service_seconds\n9e7,5\n90000001,5\n", "1042 days.*more than 31"),
    "blocks": (SIMULATE, lambda: "t_seconds,input_tokens,block_ranges\n0,1,0-999999999999\n", "20,000,000 blocks"),
    "memory": (SIMULATE, lambda: "t_seconds,rps\n0,200\n43200,200\n", "out of memory.*--scale"),
}


@pytest.mark.slow
@pytest.mark.parametrize(("command", "content", "message"), CASES.values(), ids=CASES)
def test_a_limit_holds_under_a_cap(tmp_path: Path, command: str, content, message: str) -> None:
    file = Path("/dev/zero") if content is None else tmp_path / "input.yaml"
    if content is not None:
        file.write_bytes(made if isinstance(made := content(), bytes) else made.encode())
    argv = [sys.executable, "-c", PROGRAM, *command.replace("FILE", str(file)).split()]
    used = run_capped(argv, mebibytes=512, cpu_seconds=30, stdin=file, variables={"NUMBA_DISABLE_JIT": "1"})
    lines = [line for line in used.stderr.splitlines() if "% done" not in line]
    assert (used.exit_code, len(lines)) == (2, 1), used.stderr
    assert re.search(message, lines[0])


@pytest.mark.parametrize(
    "write", [lambda levels: "[" * levels + "]" * levels, lambda levels: '{"a":' * levels + "1" + "}" * levels]
)
def test_the_limit_on_levels_is_exact(write) -> None:
    assert json.dumps(documents(write(100))[0], separators=(",", ":")) == write(100)
    with pytest.raises(limits.LimitError):
        documents(write(101))


def test_aliases_count_towards_the_levels() -> None:
    chain = "".join(f"a{level}: &a{level} [*a{level - 1}]\n" for level in range(1, 2000))
    with pytest.raises(limits.LimitError, match="100 levels"):
        documents(f"a0: &a0 x\n{chain}")


def test_the_documents_of_a_file_share_one_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_VALUES", 2000)
    results = [CliRunner().invoke(app, INJECT.split(), input=inputs.service("web") + aliases(3) * n) for n in (1, 2)]
    assert [each.exit_code for each in results] == [0, 2]


def test_a_crd_is_not_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_VALUES", 2000)
    text = inputs.crd(0) + inputs.service("web")
    assert CliRunner().invoke(app, INJECT.split(), input=text).stdout.startswith(inputs.crd(0))
    assert "name: web" in CliRunner().invoke(app, ["adopt", "-f", "-"], input=text).stdout


def test_a_wrong_name_lists_only_the_closest() -> None:
    text = "".join(f"---\nkind: Deployment\nmetadata: {{name: {name}}}\n" for name in [*range(400), "webb"])
    message = CliRunner().invoke(app, INJECT.split(), input=text).stderr
    assert re.search(r"one of these: Deployment webb, .* and 391 more$", message)
