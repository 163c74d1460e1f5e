"""Read the exports of Prometheus, k6 and Locust. Grafana's exports are ordinary tables."""

from __future__ import annotations

import json
from math import floor
from typing import Any

import numpy as np

from agentscaler.files.json_files import json_value
from agentscaler.files.limits import LimitError
from agentscaler_cli.simulate.traces.numbers import increases, numbers
from agentscaler_cli.simulate.traces.recording import Rates, Recording, Trace
from agentscaler_cli.simulate.traces.table import Export, Table, TraceError, column_key
from agentscaler_cli.simulate.traces.times import MAX_SECONDS, read_times

K6 = Export(
    known_by=frozenset({"metric_name", "timestamp", "metric_value"}),
    key="metric_name",
    value="http_req_duration",
    used=("timestamp", "metric_value"),
)
"""The output of `k6 run --out csv`."""
LOCUST = Export(
    known_by=frozenset({"timestamp", "user_count", "name", "total_request_count"}),
    key="name",
    value="Aggregated",
    used=("timestamp", "total_request_count"),
)
"""Locust's `*_stats_history.csv`."""
_RANGE_QUERY = "export the response of a Prometheus range query (/api/v1/query_range), or CSV (k6: --out csv)"


def prometheus_table(file: str, text: str) -> Table:
    """Convert the JSON response of a range query into a table with one column per series."""
    try:
        series = [_series(each) for each in _results(file, json_value(text))]
    except LimitError:
        raise
    except json.JSONDecodeError as error:
        raise TraceError(file, error.lineno, f"the file is not one JSON document ({error.msg})", _RANGE_QUERY) from None
    except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
        raise TraceError(file, None, "the JSON is not the result of a range query", _RANGE_QUERY) from None
    if len(series) > 1:
        raise TraceError(file, None, f"the query returned {len(series)} series", "wrap it in sum() and export it again")
    if not series or not series[0][1]:
        raise TraceError(file, None, "the query returned no samples", "check the query and its time range")
    [(name, samples)] = series
    stamps = [f"{at:.3f}".removesuffix(".000") for at, _ in samples]
    columns = {"timestamp": stamps, column_key(name): [value for _, value in samples]}
    return Table(file, columns, labels={column_key(name): name})


def _results(file: str, response: Any) -> Any:
    """Return the series in a response of the API. `promtool query range -o json` prints them without the response."""
    if isinstance(response, list):
        return response
    if response.get("status") == "error":
        problem = f"Prometheus has refused the query ({response['error']!r})"
        raise TraceError(file, None, problem, "correct the query, and export it again")
    return response["data"]["result"]


def _series(result: dict[str, Any]) -> tuple[str, list[tuple[float, str]]]:
    return str(result["metric"].get("__name__", "value")), [(float(at), str(value)) for at, value in result["values"]]


def k6_recording(name: str, table: Table) -> Recording:
    """Read one request from each `http_req_duration` row, which k6 writes when the response has arrived."""
    durations = numbers(table, "metric_value", maximum=1000 * MAX_SECONDS) / 1000
    began = read_times(table, ordered=False).seconds - durations
    order = np.argsort(began, kind="stable")
    arrivals = began[order] - began.min()
    trace = Trace(name, arrivals, floor(arrivals[-1]) + 1.0, service_seconds=durations[order])
    reading = "k6 output. Each http_req_duration row is one request, and its duration includes any queue wait."
    return Recording(table.file, (name,), requests=trace, reading=reading)


def locust_recording(name: str, table: Table) -> Recording:
    """Read the requests of each second from Locust's counter. Its `Requests/s` is a mean that would flatten bursts."""
    seconds = read_times(table).seconds
    totals = np.cumsum([0.0, *increases(numbers(table, "total_request_count"))])
    counts = np.diff(np.interp(np.arange(floor(seconds[-1]) + 1), seconds, totals).round())  # Locust skips some seconds
    rates = Rates(table.label("total_request_count"), 1.0, counts, counted=True)
    reading = f"Locust statistics history. {rates.name} of the Aggregated rows counts the requests."
    return Recording(table.file, (name,), (rates,), reading=reading)
