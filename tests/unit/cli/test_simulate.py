"""`agentscaler simulate` from the command line to its files."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pytest
import yaml
from typer.core import TyperCommand
from typer.testing import CliRunner, Result

from agentscaler_cli.commands import app
from agentscaler_cli.simulate.engine.execution import Execution
from agentscaler_cli.simulate.engine.model import Routing
from agentscaler_cli.simulate.traces.columns import Values
from agentscaler_cli.subcommands.simulation import progress, simulate_run
from agentscaler_cli.subcommands.simulation.simulate_options import RoutingChoice, ValuesChoice
from agentscaler_cli.terminal.switches import TakesSeveralValues
from tests.support.api.corpus import owned
from tests.support.effort import sampled

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

FIELDS = [
    "trace",
    "policy",
    "seed",
    "workers",
    "memory",
    "startup",
    "outages",
    "scrape_seconds",
    "late_percent",
    "violation_percent",
    "cost_ratio",
    "cost_ratio_hindsight",
    "replica_hours",
    "actions_per_hour",
    "reversals_per_hour",
    "worker_changes_per_hour",
    "oom_kills",
    "lost_percent",
    "wasted_calls_percent",
    "routing",
    "p95_seconds",
    "failed_percent",
    "mean_pods",
]


@pytest.fixture
def load(tmp_path: Path) -> Path:
    """Twenty minutes of one request per second."""
    file = tmp_path / "load.csv"
    file.write_text("t_seconds,rps\n" + "".join(f"{60 * minute},1.0\n" for minute in range(20)))
    return file


@pytest.fixture
def brief(tmp_path: Path) -> Path:
    """Six minutes of the same load, for tests that need no steady state."""
    file = tmp_path / "brief.csv"
    file.write_text("t_seconds,rps\n" + "".join(f"{60 * minute},1.0\n" for minute in range(6)))
    return file


def invoke(*arguments: object) -> Result:
    return CliRunner().invoke(app, ["simulate", *map(str, arguments)])


def rows_of(file: Path) -> list[dict[str, Any]]:
    rows = json.loads(file.read_text())
    assert isinstance(rows, list)
    return rows


def test_rows_have_the_published_fields_in_their_order(load: Path, tmp_path: Path) -> None:
    out = tmp_path / "rows.json"
    arguments = ("--trace", load, "--policy", "agentscaler", "static:replicas=3", "--freeze-workers", "--json", out)
    result = invoke(*arguments, "--seeds", 2)
    assert result.exit_code == 0, result.output
    rows = rows_of(out)
    assert [list(row) for row in rows] == [FIELDS] * 4
    assert [(row["policy"], row["seed"]) for row in rows] == [
        ("agentscaler", 0),
        ("static:replicas=3", 0),
        ("agentscaler", 1),
        ("static:replicas=3", 1),
    ]
    assert {(row["trace"], row["workers"], row["outages"]) for row in rows} == {("load", "frozen", False)}
    static = [row for row in rows if row["policy"] != "agentscaler"]
    assert [row["replica_hours"] for row in static] == pytest.approx([1.0, 1.0], rel=0.01)  # it starts with two
    assert {row["actions_per_hour"] for row in static} == {3.0}  # one in twenty minutes
    table, notes = result.stdout.split("\n\n")
    assert notes.startswith("Routing: shared.")
    lines = table.splitlines()
    assert [line.split()[:2] for line in lines] == [
        ["TRACE", "POLICY"],
        ["load", "agentscaler"],
        ["load", "static:replicas=3"],
    ]


def test_stdout_contains_only_json(brief: Path) -> None:
    result = invoke("--trace", brief, "--policy", "static:replicas=2", "--json", "-")
    assert result.exit_code == 0, result.output
    assert len(json.loads(result.stdout)) == 1
    assert "static:replicas=2" in result.stderr


def test_a_compilation_is_announced_on_stderr(brief: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = ("--trace", brief, "--policy", "static:replicas=2", "keda", "--seeds", 2)
    monkeypatch.setattr(progress, "choose", lambda _: Execution.INTERPRET)
    quiet = invoke(*arguments)
    monkeypatch.setattr(progress, "choose", lambda _: Execution.COMPILE)
    announced = invoke(*arguments)
    assert "Compiling" not in quiet.stderr
    assert re.match(r"Compiling the simulator's kernel, .* about 1,\d{3} requests\. That takes", announced.stderr)
    assert announced.stdout == quiet.stdout


def test_a_pipe_gets_lines_of_progress(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    lines: SimpleQueue[str] = SimpleQueue()
    monkeypatch.setattr(progress, "LINE_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(sys.stderr, "write", lines.put)
    with progress.bar(4) as shown:
        shown.advance()
        shown.advance_partly(0.5)
        shown.describe("load, seed 0: keda")
        line = next(line for line in iter(lines.get, None) if "keda" in line)
    assert re.fullmatch(r"37 % done after \d+ s \(load, seed 0: keda\)", line)
    assert capsys.readouterr().out == ""


@pytest.mark.full
def test_the_report_has_a_plot_for_each_trace(load: Path, tmp_path: Path) -> None:
    report = tmp_path / "out.html"
    result = invoke("--trace", load, "synthetic:recurring", "--policy", "static:replicas=3", "--report", report)
    assert result.exit_code == 0, result.output
    html = report.read_text()
    assert html.count('class="figure">') == 3
    assert "Worst minutes of static:replicas=3" in html  # bursts of 16 requests a second on 24 workers


def test_rows_record_the_variant(brief: Path, tmp_path: Path) -> None:
    out = tmp_path / "rows.json"
    flags = ("--memory", "heavy", "--startup", "lognormal", "--outages", "--scrape-seconds", 5)
    assert invoke("--trace", brief, "--policy", "static:replicas=3", "--json", out, *flags).exit_code == 0
    (row,) = rows_of(out)
    assert (row["workers"], row["memory"], row["startup"], row["outages"], row["scrape_seconds"]) == (
        "free",
        "heavy",
        "lognormal",
        True,
        5.0,
    )


def simulated(load: Path, *flags: object) -> tuple[dict[str, Any], str]:
    result = invoke("--trace", load, "--policy", "static:replicas=2", "--json", "-", *flags)
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)[0], result.stderr


@pytest.mark.full
def test_routing_is_simulated_and_reported(load: Path) -> None:
    assert set(map(str, RoutingChoice)) == set(map(str, Routing))
    late = {}
    for routing in Routing:
        row, text = simulated(load, "--routing", routing, "--scale", 1.3)
        assert f"Routing: {routing}." in text
        late[row["routing"]] = row["late_percent"]
    assert late["shared"] < late["random"]
    assert simulated(load, "--scale", 1.3)[0]["late_percent"] == late["shared"]


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        (["--pool-size", 2], "a pool of 2 runs"),
        (["--usable-cores", 0.25], "usable cores: 0.25"),
        (["--slow-provider", 8], "8 times as long"),
        (["--dependency-limit", 4], "serves 4 runs"),
    ],
)
def test_overloaded_agents_fail_runs(brief: Path, flags: list[object], expected: str) -> None:
    healthy, _ = simulated(brief, "--timeout-seconds", 120)
    overloaded, text = simulated(brief, "--timeout-seconds", 120, *flags)
    assert expected in text
    assert healthy["failed_percent"] < 0.5
    assert overloaded["failed_percent"] > 5
    assert 2 * healthy["p95_seconds"] < overloaded["p95_seconds"] <= 120


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        (["--heap-percent", 50], lambda v: (v.model.base_mb, v.model.run_mb) == (3 * 2**30 / 1e6, 0)),
        (["--page-cache"], lambda v: v.model.page_cache_mb_per_run > 0),
        (["--retain-memory"], lambda v: v.model.retains_memory),
        (["--memory-sample-seconds", 15], lambda v: v.memory_sample_seconds == 15),
        (["--routing", "pinned", "--connection-close"], lambda v: v.close_when_queued),
    ],
)
def test_flags_reach_the_simulator(
    brief: Path, monkeypatch: pytest.MonkeyPatch, flags: list[object], expected: Any
) -> None:
    variants, compare = [], simulate_run.compare

    def recording(trace: Any, policies: Any, variant: Any, *rest: Any, **options: Any) -> Any:
        variants.append(variant)
        return compare(trace, policies, variant, *rest, **options)

    monkeypatch.setattr(simulate_run, "compare", recording)
    simulated(brief, *flags)
    assert [expected(variant) for variant in variants] == [True]


def test_flags_resolve_an_ambiguous_file_and_the_interpretation_is_printed(tmp_path: Path) -> None:
    assert list(map(str, ValuesChoice)) == list(map(str, Values))
    file = tmp_path / "export.csv"
    file.write_text("Time;Chat;Search\n2026-01-01 10:00;1,200;5\n2026-01-01 10:01;1,100;5\n")
    flags: list[str] = []
    for needed in (["--column", "Chat"], ["--decimal-mark", "point"]):
        result = invoke("--trace", file, *flags)
        assert (result.exit_code, needed[0] in result.stderr) == (2, True)
        flags += needed
    _, text = simulated(file, *flags, "--values", "per-minute")
    assert "export.csv: 2,300 requests in 120 s." in text
    assert "Column Chat is requests per minute. Ignored columns: Search." in text


def test_manifest_is_accepted_as_a_policy(load: Path, tmp_path: Path) -> None:
    spec = owned() | {"tuning": {"replicas": {"min": 4, "max": 4}}}
    body = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": "x"},
        "spec": spec,
    }
    manifest, out = tmp_path / "four.yaml", tmp_path / "rows.json"
    manifest.write_text(yaml.safe_dump(body))
    result = invoke("--trace", load, "--policy", manifest, "--json", out)
    assert result.exit_code == 0, result.output
    (row,) = rows_of(out)
    assert row["policy"] == "four"
    assert row["replica_hours"] == pytest.approx(4 / 3, rel=0.05)


def test_static_policy_defaults_to_the_fewest_replicas_that_meet_the_objective(load: Path, tmp_path: Path) -> None:
    out = tmp_path / "rows.json"
    assert invoke("--trace", load, "--policy", "static", "--json", out, "--freeze-workers").exit_code == 0
    (row,) = rows_of(out)
    assert row["late_percent"] <= 1.5


@pytest.mark.full
def test_hindsight_compares_each_row_with_the_best_fixed_pair(tmp_path: Path) -> None:
    load, out = tmp_path / "short.csv", tmp_path / "rows.json"
    load.write_text("t_seconds,rps\n0,2.0\n60,2.0\n120,2.0\n180,2.0\n")
    result = invoke("--trace", load, "--policy", "static:replicas=9", "--hindsight", "--json", out, "--seeds", 2)
    assert result.exit_code == 0, result.output
    assert "OVER PAIR" in result.stdout
    assert all(row["cost_ratio_hindsight"] > 1.5 for row in rows_of(out))


def test_each_run_of_the_same_seed_gives_the_same_rows(load: Path, tmp_path: Path) -> None:
    files = [tmp_path / f"{number}.json" for number in range(2)]
    for file in files:
        assert invoke("--trace", load, "--policy", "agentscaler", "--json", file).exit_code == 0
    assert files[0].read_text() == files[1].read_text()


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--trace", "{load}", "--policy", "nobody"], "Use one of: agentscaler"),
        (["--trace", "{load}", "--policy", "static:replicas=x"], "NAME=NUMBER"),
        (["--trace", "{load}", "--policy", "static:pods=3"], "pods"),
        (["--trace", "{load}", "--policy", "/does/not/exist.yaml"], "exist.yaml"),
        (["--trace", "synthetic:nothing"], "Use one of: step, ramp"),
        (["--trace", "{load}", "--memory", "light"], "--memory must be typical or heavy"),
        (["--trace", "{load}", "--routing", "round-robin"], "least-loaded"),
        (["--trace", "{load}", "--connection-close"], "Add --routing pinned"),
        (["--trace", "{load}", "--pool-size", "0"], "--pool-size"),
        (["--trace", "{load}", "--policy", "static:replicas=5000"], "at most 1024 pods"),
        (["--trace", "{load}", "--policy", "static:replicas=-1"], "at least 0"),
        (["--trace", "{load}", "--policy", "hpa-inflight:target=0"], "at least 0.01"),
        (["--trace", "{load}", "--usable-cores", "inf"], "--usable-cores must be a finite number"),
        (["--trace", "{load}", "--heap-percent", "85", "--memory", "heavy"], "independent of runs"),
        (["--trace", "{load}", "--scale", "0"], "scale above 0"),
        (["--trace", "{load}", "--report", "/does/not/exist/out.html"], "directory does not exist"),
        (["--trace", "/does/not/exist.csv"], "Check the path"),
    ],
)
def test_invalid_input_exits_2_with_a_remedy(brief: Path, arguments: list[str], expected: str) -> None:
    result = invoke(*(each.format(load=brief) for each in arguments))
    assert result.exit_code == 2, result.output
    assert expected in result.stderr


def test_invalid_trace_row_is_named(tmp_path: Path) -> None:
    file = tmp_path / "bad.csv"
    file.write_text("t_seconds,rps\n0,1\n60,nan\n120,1\n")
    result = invoke("--trace", file)
    assert result.exit_code == 2
    assert "bad.csv, row 3: rps is 'nan'" in result.stderr


@pytest.mark.parametrize("package", sampled(["numpy", "numba", "plotly"]))
def test_missing_package_error_names_the_extra(load: Path, package: str) -> None:
    words = ["simulate", "--trace", str(load)]
    script = f"import sys; sys.modules[{package!r}] = None; from agentscaler_cli.commands import app; app({words!r})"
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False, env=environment)
    assert done.returncode == 2
    assert f"{package} is not installed" in done.stderr
    assert "pipx install --force '.[simulate]'" in done.stderr
    assert len(done.stderr.splitlines()) == 1


def test_options_take_several_values_until_the_next_one(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[list[str]] = []
    monkeypatch.setattr(TyperCommand, "parse_args", lambda _self, _ctx, args: seen.append(args))
    arguments = ["--trace", "a", "b", "--seeds", "2", "--policy", "x", "y", "z", "--trace", "c", "--json", "-"]
    TakesSeveralValues("simulate").parse_args(None, arguments)
    pairs = [seen[0][at : at + 2] for at in range(0, len(seen[0]), 2)]
    assert pairs == [
        ["--trace", "a"],
        ["--trace", "b"],
        ["--seeds", "2"],
        ["--policy", "x"],
        ["--policy", "y"],
        ["--policy", "z"],
        ["--trace", "c"],
        ["--json", "-"],
    ]
