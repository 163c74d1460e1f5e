"""The ten public traces of the benchmark, and the scale at which each is run."""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from agentscaler_cli.simulate.traces.recording import Recording, Trace
from agentscaler_cli.simulate.traces.trace import read

TWO_DAYS_SECONDS = 172_800.0
VARIABLE = "AGENTSCALER_TRACES"


@dataclass(frozen=True, slots=True)
class Load:
    """One trace of the suite."""

    name: str
    file: str
    scale: float = 1.0
    column: str | None = None
    seconds: float | None = None
    """If set, only this many seconds from the start are used."""

    def trace(self, folder: Path, seed: int) -> Trace:
        """Draw the trace for this seed."""
        found = _recording(folder / self.file).trace(seed=seed, scale=self.scale, column=self.column)
        return found if self.seconds is None else found.first(self.seconds)


SUITE = (
    Load("azure_conv", "azure_llm_conv_2023.csv.gz"),
    Load("mooncake_conv", "mooncake_conversation.csv.gz"),
    Load("r1_ramp2h", "servegen_deepseek_r1_ramp2h.csv.gz"),
    Load("r1_1d", "servegen_deepseek_r1_1d_1s.csv.gz", 0.25),
    Load("agent_day", "agent_day_tasks.csv.gz"),
    Load("mlarge_2d", "servegen_mlarge_14d_10min.csv.gz", 0.02, seconds=TWO_DAYS_SECONDS),
    Load("autothrottle_diurnal", "autothrottle_1h_1s.csv.gz", 0.05, "diurnal_rps"),
    Load("autothrottle_noisy", "autothrottle_1h_1s.csv.gz", 0.05, "noisy_rps"),
    Load("autothrottle_bursty", "autothrottle_1h_1s.csv.gz", 0.05, "bursty_rps"),
    Load("twit_24h", "twit_24h_1s.csv.gz", 0.15),
)
FOURTEEN_DAYS = Load("mlarge_14d", "servegen_mlarge_14d_10min.csv.gz", 0.02)


def folder() -> Path | None:
    """Return the trace collection that `AGENTSCALER_TRACES` names, or None if it names none."""
    named = os.environ.get(VARIABLE)
    return Path(named) if named and (Path(named) / "agent_calls.csv.gz").exists() else None


@cache
def _recording(path: Path) -> Recording:
    return read(path)
