"""Interactive users beside one client's batch: in order of arrival, with a fair queue, and with a gateway's cap."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import asdict, dataclass
from typing import Final

PODS, WORKERS, RUN_SECONDS, BATCH_CONCURRENCY, SECONDS = 4, 8, 3.0, 200, 60.0
MAX_WAIT_RUNS: Final = 0.2
STEADY, VARYING, RATE_LIMIT = "Steady users", "Users come and go", "Provider's rate limit"
BUSY_WORKERS: Final = {STEADY: (10.0, 10.0), VARYING: (2.0, 18.0), RATE_LIMIT: (3.0, 3.0)}
"""The workers that the users keep busy. The two values alternate every 15 seconds."""
_CAPS: Final = {STEADY: (12, 16, 20), VARYING: (8, 12, 16), RATE_LIMIT: (3,)}


@dataclass(frozen=True, slots=True)
class Arm:
    """One load on one path. `cap` is an ideal gateway's limit on the concurrent runs of the batch."""

    load: str
    fair: bool = False
    cap: int | None = None

    @property
    def name(self) -> str:
        return "Fair queue" if self.fair else "Arrival order" if self.cap is None else f"Cap of {self.cap}"


@dataclass(frozen=True, slots=True)
class Result:
    """Waits and latencies are those of the users' runs that were served."""

    user_runs: int
    users_failed: int
    p95_wait_runs: float
    p95_latency_seconds: float
    batch_runs: int


@dataclass(frozen=True, slots=True)
class Row:
    """The result of one arm."""

    arm: Arm
    result: Result


def played(arm: Arm) -> Result:
    """Play an arm in a process of its own, on a clock that skips idle time."""
    output = subprocess.run(
        [sys.executable, "-m", "benchmarks.gate.play", "fairness"],
        input=json.dumps([asdict(arm)]).encode(),
        env={"PYTHONHASHSEED": "0", "SSL_CERT_FILE": os.devnull},  # no proxy, and no CA to load
        stdout=subprocess.PIPE,
        check=True,
    ).stdout
    return Result(**json.loads(output)[0])


def measure_all() -> list[Row]:
    """Play every arm."""
    return [
        Row(arm, played(arm))
        for load, caps in _CAPS.items()
        for arm in (Arm(load), Arm(load, fair=True), *(Arm(load, cap=each) for each in caps))
    ]
