"""`make bench-traces` against a mirror of made-up files, and the choice of data in the benchmarks."""

from __future__ import annotations

import gzip
import json
import sys
from argparse import ArgumentParser
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from agentscaler_cli.simulate.traces import suite
from benchmarks.control import __main__ as control
from benchmarks.control import data, loads, mechanisms
from benchmarks.traces import __main__ as command
from benchmarks.traces import collection, sessions, sources

pytestmark = [pytest.mark.slow, pytest.mark.varies]

COMMIT = "c" * 40
FILES = {load.file for load in suite.SUITE} | {"agent_calls.csv.gz"}


def call(time: float, before: str, blocks: list[int], **more: float) -> dict[str, object]:
    return {"t": time, "type": "n", "in": 200, "out": 10, "hash_ids": blocks, "input_types": [before], **more}


SESSION = [
    call(0, "text", [1, 2], api_time=4),
    {"type": "subagent", "requests": [call(0, "text", [9], api_time=4)]},
    call(904, "tool_result", [1, 2, 3], api_time=4, think_time=900),
    call(910, "text", [1, 2, 3], think_time=2),
    call(9000, "text", [1, 7, 3], api_time=4, think_time=8000),
]
TOKENS = {"input_tokens": "{100: 0.5, 200: 0.5}", "output_tokens": "{1: 0.5, 2: 0.5}"}
MADE_UP = {
    sources.AZURE: {
        "data/AzureLLMInferenceTrace_conv.csv": "TIMESTAMP,ContextTokens,GeneratedTokens\n"
        "2020-01-01 23:59:59.5000000,30,4\n2020-01-02 00:00:01.7504000,50,6\n"
    },
    sources.MOONCAKE: {
        "FAST25-release/traces/conversation_trace.jsonl": "\n".join(
            json.dumps({"timestamp": time, "input_length": 9, "output_length": 2, "hash_ids": blocks})
            for time, blocks in ((0, [0, 1, 2]), (1500, [0, 3, 4, 2]))
        )
    },
    sources.AUTOTHROTTLE: {
        "traces/diurnal.txt": "100\n200\n",
        "traces/noisy.txt": "300\n400\n",
        "traces/bursty.txt": "500\n600\n",
    },
    sources.CILANTRO: {"cray_workloads/traces/twit-b1000-n88600.csv": "timestamp,data\n0,70.0\n1000,80.0\n"},
    sources.SERVEGEN: {
        "data/language/m-large/chunk-0-trace.csv": "0,3,1,Gamma,1,1\n600,0,0,,0,0\n1200,1,1,Gamma,1,1\n",
        "data/language/m-large/chunk-1-trace.csv": "0,1,5,Weibull,1,1\n600,0,0,,0,0\n1200,0,0,,0,0\n",
        "data/reason/deepseek-r1/chunk-0-trace.csv": "0,5,1,Gamma,1,1\n600,0,0,,0,0\n74400,0.1,1,Weibull,1,1\n",
        "data/reason/deepseek-r1/chunk-0-dataset.json": json.dumps({"0": {}, "64800": TOKENS}),
    },
    sources.SESSIONS: {"traces/trace_0007.json": json.dumps({"block_size": 64, "requests": SESSION})},
}


@dataclass
class Mirror:
    url: str
    root: Path

    def run(self) -> None:
        command.main(["--mirror", self.url])

    def file(self, source: sources.Source) -> Path:
        return self.root / source.repository / COMMIT / next(iter(MADE_UP[source]))


@pytest.fixture(autouse=True)
def _empty_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv(suite.VARIABLE, "")


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mirror]:
    root, lines = tmp_path / "mirror", []
    for source, files in MADE_UP.items():
        for path, text in files.items():
            file = root / source.repository / COMMIT / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            lines.append(f"{sha256(text.encode()).hexdigest()}  {file.relative_to(root)}\n")
    for name, text in (("RAW_PINS", "".join(lines)), ("DERIVED_PINS", "")):
        (tmp_path / name).write_text(text)
        monkeypatch.setattr(sources, name, tmp_path / name)
    monkeypatch.setattr(sessions, "SESSIONS_PER_DAY", 5)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(root))) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield Mirror(f"http://127.0.0.1:{server.server_port}/", root)
        server.shutdown()


def content(name: str) -> bytes:
    return gzip.decompress((collection.cache_folder() / f"{name}.csv.gz").read_bytes())


def rows(name: str) -> list[str]:
    return content(name).decode().splitlines()[1:]


def pin_derived() -> None:
    names = [file.removesuffix(".csv.gz") for file in FILES]
    sources.DERIVED_PINS.write_text("".join(f"{sha256(content(name)).hexdigest()}  {name}.csv\n" for name in names))


def test_the_pins_cover_every_source_and_load() -> None:
    pins = sources.read_pins(sources.RAW_PINS)
    assert {"/".join(name.split("/")[:2]) for name in pins} == {each.repository for each in sources.SOURCES}
    assert {len(each.folder(Path(), pins).name) for each in sources.SOURCES} == {len(COMMIT)}
    assert set(collection.missing(collection.cache_folder())) == FILES


def test_recordings_are_converted(mirror: Mirror) -> None:
    mirror.run()
    assert rows("azure_llm_conv_2023") == ["0.0,30,4", "2.25,50,6"]
    assert rows("mooncake_conversation") == ["0.0,9,2,3,0,0-2", "1.5,9,2,4,1,0 3-4 2"]
    assert rows("autothrottle_1h_1s") == ["0,100,300,500", "1,200,400,600"]
    assert rows("twit_24h_1s") == ["0,70", "1,80"]
    assert rows("servegen_mlarge_14d_10min") == ["0,4.0,2,2.0,0.75", "600,0,0,0,0", "1200,1.0,1,1.0,1.0"]
    assert "Splitwise" in (collection.cache_folder() / "CREDITS.txt").read_text()


def test_requests_are_drawn_within_their_windows(mirror: Mirror) -> None:
    mirror.run()
    counts = [int(row.split(",")[1]) for row in rows("servegen_deepseek_r1_1d_1s")]
    assert (len(counts), sum(counts[:600]), sum(counts[74_400:75_000]), sum(counts)) == (86_400, 2999, 59, 3058)
    ramp = [row.split(",", 1) for row in rows("servegen_deepseek_r1_ramp2h")]
    assert [int(float(time)) for time, _ in ramp] == [s for s in range(7200) for _ in range(counts[73_800 + s])]
    assert {tokens for _, tokens in ramp} == {"100,1", "200,2"}


def test_sessions_become_calls_and_tasks(mirror: Mirror) -> None:
    mirror.run()
    assert rows("agent_calls") == [
        "7,0,0,0.0,user,200,0,10,4.0,0,0.0",
        "7,1,0,0.0,user,200,0,10,4.0,0,0.0",
        "7,0,1,904.0,tool,200,128,10,4.0,0,900.0",
        "7,0,2,910.0,user,200,192,10,4.0,1,2.0",
        "7,0,3,9000.0,user,200,64,10,4.0,0,8000.0",
    ]
    tasks = [row.split(",", 2) for row in rows("agent_day_tasks")]
    first, second = [(float(time), rest) for time, instance, rest in tasks if instance == "0"]
    assert (len(tasks), first[1], second[1]) == (10, "7,1,2,8.0,300.0,400,128,20,200", "7,3,1,4.0,0.0,200,64,10,200")
    assert second[0] - first[0] == pytest.approx(8 + 300 + 1800)


def test_the_benchmark_draws_every_load_from_the_cache(mirror: Mirror) -> None:
    mirror.run()
    pin_derived()
    assert data.choose(ArgumentParser(), synthetic=False) == "the public traces of `make bench-traces`"
    assert all(len(loads.draw(load, 0)) > 0 for load in loads.loads(full=True, synthetic_only=False))
    assert "**synthetic loads**" in data.choose(ArgumentParser(), synthetic=True)
    assert loads.calls() is None


def test_a_second_run_downloads_only_damaged_files(mirror: Mirror, capsys: pytest.CaptureFixture[str]) -> None:
    mirror.run()
    pin_derived()
    (collection.cache_folder() / "raw" / mirror.file(sources.AZURE).relative_to(mirror.root)).write_text("cut")
    mirror.file(sources.MOONCAKE).unlink()
    mirror.run()
    assert "Downloaded 1 files." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("damage", "message"), [(Path.unlink, "Cannot download .* 404"), (lambda file: file.write_text("x"), "SHA-256")]
)
def test_a_missing_or_changed_source_is_an_error(mirror: Mirror, damage: Callable[[Path], None], message: str) -> None:
    damage(mirror.file(sources.CILANTRO))
    with pytest.raises(SystemExit, match=message):
        mirror.run()
    assert not list(collection.cache_folder().glob("*.gz"))
    assert not list(collection.cache_folder().rglob("twit-*"))


def test_other_content_is_named(mirror: Mirror) -> None:
    sources.DERIVED_PINS.write_text(f"{'0' * 64}  twit_24h_1s.csv\n")
    with pytest.raises(SystemExit, match=r"differ .* twit_24h_1s\.csv\.gz"):
        mirror.run()
    used = data.choose(ArgumentParser(), synthetic=False)
    assert used == "**other traces** than those of `make bench-traces` (twit_24h_1s.csv.gz)"


@pytest.mark.parametrize(
    ("main", "arguments"),
    [
        (control.main, []),
        (control.main, ["--part", "step"]),
        (control.main, ["--trace", "r1_1d"]),
        (mechanisms.main, []),
    ],
)
def test_a_benchmark_without_traces_names_the_remedy(
    main: Callable[[], None], arguments: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["benchmark", *arguments])
    with pytest.raises(SystemExit, match="2"):
        main()
    assert "Run `make bench-traces`" in capsys.readouterr().err


@pytest.mark.parametrize("arguments", [["--part", "agents"], ["--trace", "healthy"], ["--synthetic"]])
def test_synthetic_loads_need_no_traces(arguments: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["benchmark", *arguments])
    assert "**synthetic loads**" in control._arguments().data


def test_simulate_reads_only_a_named_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nearby = tmp_path / "shared" / "traces"
    for folder in (nearby, collection.cache_folder(), tmp_path / "work"):
        folder.mkdir(parents=True)
        (folder / "agent_calls.csv.gz").touch()
    monkeypatch.chdir(tmp_path / "work")
    assert suite.folder() is None
    monkeypatch.delenv(suite.VARIABLE)
    assert suite.folder() is None
    monkeypatch.setenv(suite.VARIABLE, str(nearby))
    assert suite.folder() == nearby
