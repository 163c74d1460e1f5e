"""Trace files as users have them: other encodings, dialects and column names, and the exports of common tools."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler_cli.simulate.traces.columns import Values
from agentscaler_cli.simulate.traces.trace import NO_HINTS, Hints, Recording, TraceError, read

pytestmark = pytest.mark.simulator

UNIX = 1_793_696_400


def recording(folder: Path, content: str | bytes, hints: Hints = NO_HINTS) -> Recording:
    path = folder / "load.csv"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return read(path, hints)


def per_second(found: Recording) -> list[float]:
    [rates] = found.rates
    assert rates.step_seconds == 60
    return list(rates.values / (60 if rates.counted else 1))


def dated(*cells: str) -> str:
    return "".join(f"2026-11-03 09:0{minute}:00,{cell}\r\n" for minute, cell in enumerate(cells))


def prometheus(labels: dict[str, str], values: list[float]) -> str:
    series = {"metric": labels, "values": [[UNIX + 60 * i, str(value)] for i, value in enumerate(values)]}
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": [series]}})


PLAIN = "t_seconds,rps\n0,2\n60,3.5\n120,1\n"
SAME_LOAD: dict[str, str | bytes] = {
    "plain": PLAIN,
    "capitals": PLAIN.upper(),
    "quoted after a BOM": '\ufeff"Requests","t_seconds"\r\n"120","0"\r\n"210","60"\r\n"60","120"\r\n',
    "UTF-16": PLAIN.encode("utf-16"),
    "UTF-16 LE without a BOM": PLAIN.encode("utf-16-le"),
    "UTF-16 BE without a BOM": PLAIN.encode("utf-16-be"),
    "CR line endings": PLAIN.replace("\n", "\r"),
    "tabs": PLAIN.replace(",", "\t"),
    "spaces after commas": PLAIN.replace(",", ", "),
    "semicolons and decimal commas": PLAIN.replace(",", ";").replace(".", ","),
    "quoted decimal comma": PLAIN.replace("3.5", '"3,5"'),
    "empty rows": "\n" + PLAIN + ",\n   \n,\n",
    "index and trailing separator": ",t_seconds,rps,\n0,0,2,\n1,60,3.5,\n2,120,1,\n",
    "per minute": "t_seconds,Requests/min\n0,120\n60,210\n120,60\n",
    "per hour": "t_seconds,requests_per_hour\n0,7200\n60,12600\n120,3600\n",
    "counter with a reset": "t_seconds,agent_requests_total\n0,5000\n60,5120\n120,5330\n180,60\n",
    "milliseconds": "Time (ms),rps\n0,2\n60000,3.5\n120000,1\n",
    "Unix seconds": f"t_seconds,rps\n{UNIX},2\n{UNIX + 60},3.5\n{UNIX + 120},1\n",
    "time zones": "timestamp,rps\n2026-10-25T02:59:00+02:00,2\n2026-10-25T02:00:00+01:00,3.5\n2026-10-25T01:01:00Z,1\n",
    "latency quantiles beside it": "t_seconds,rps,p95_latency_ms\n0,2,900\n60,3.5,900\n120,1,900\n",
    "Grafana raw": f'"Time","runs"\n{UNIX}000,2\n{UNIX + 60}000,3.5\n{UNIX + 120}000,1\n',
    "Grafana formatted": "Time,a\n" + dated("2 req/s", "3.50 req/s", "1 req/s"),
    "Grafana for Excel": "sep=,\r\nTime,a\r\n" + dated("120 req/m", "0.21K req/m", "60 req/m"),
    "Grafana query as name": 'Time,"sum(rate(runs_total{a=""b"",c=""d/e""}[1m]))"\n0,2\n60,3.5\n120,1\n',
    "Prometheus rate": prometheus({}, [2, 3.5, 1]),
    "Prometheus counter": prometheus({"__name__": "runs_total", "pod": "a"}, [10, 130, 340, 400]),
}


@pytest.mark.parametrize("content", SAME_LOAD.values(), ids=SAME_LOAD.keys())
def test_every_spelling_gives_the_same_load(tmp_path: Path, content: str | bytes) -> None:
    found = recording(tmp_path, content)
    assert per_second(found) == pytest.approx([2, 3.5, 1])
    assert found.trace(seed=0).service_seconds is None
    assert "390 requests in 180 s" in found.summary()


@pytest.mark.parametrize(
    ("cells", "mark", "expected"),
    [
        (("1,200", "900"), ".", [1200, 900]),
        (("1,200", "900"), ",", [1.2, 900]),
        (("1.200", "900"), ",", [1200, 900]),
        (("1,200", "0,125"), None, [1.2, 0.125]),
        (("1,200", "1,300.5"), None, [1200, 1300.5]),
        (("1.200,5", "1.2e3"), None, None),
        (("1.2 K", "2 Mil"), None, [1200, 2e6]),
    ],
)
def test_number_formats(tmp_path: Path, cells: tuple[str, str], mark: str | None, expected: list[float] | None) -> None:
    content, hints = "t_seconds;rps\n0;{}\n60;{}\n".format(*cells), Hints(decimal_mark=mark)
    if expected is None:
        with pytest.raises(TraceError, match="not a number"):
            recording(tmp_path, content, hints)
    else:
        assert per_second(recording(tmp_path, content, hints)) == pytest.approx(expected)


def test_an_assumed_unit_is_reported_and_can_be_overridden(tmp_path: Path) -> None:
    content = "t_seconds,load\n0,60\n60,120\n120,300\n"
    assert "load is assumed to be requests per second; if not, pass --values" in recording(tmp_path, content).summary()
    assert per_second(recording(tmp_path, content, Hints(values=Values.COUNTER))) == [1, 3]
    assert per_second(recording(tmp_path, content, Hints(values=Values.COUNT))) == [1, 2, 5]


@pytest.mark.parametrize(
    ("content", "hints"),
    [
        ("t_seconds,duration_seconds\n0,42.5\n7,38\n", NO_HINTS),
        ("t_seconds,Service_Seconds\n0,42.5\n7,38\n", NO_HINTS),
        (f"timestamp,path,status,latency_ms\n{UNIX},/run,200,42500\n{UNIX + 7},/run,200,38000\n", NO_HINTS),
        ("t_seconds,bytes,took\n0,1,42500\n7,1,38000\n", Hints("Took", Values.MILLISECONDS)),
    ],
)
def test_a_column_of_durations_lists_requests(tmp_path: Path, content: str, hints: Hints) -> None:
    trace = recording(tmp_path, content, hints).trace(seed=0)
    assert list(trace.arrivals_seconds) == [0, 7]
    assert list(trace.service_seconds) == pytest.approx([42.5, 38])


def test_durations_next_to_rates_apply_to_their_step(tmp_path: Path) -> None:
    trace = recording(tmp_path, "t_seconds,count,service_seconds\n0,2,120\n60,3,10\n").trace(seed=0)
    assert list(trace.service_seconds) == [120, 120, 10, 10, 10]


def test_token_columns_with_capitals_determine_durations(tmp_path: Path) -> None:
    found = recording(tmp_path, "t_seconds,Input_Tokens,Output_Tokens\n0,900,4000\n7,900,100\n")
    assert list(found.trace(seed=0).output_tokens) == [4000, 100]
    assert found.summary().endswith("Its duration is estimated from its tokens.")


@pytest.mark.parametrize(("given", "missing"), [("Output_Tokens", "input_tokens"), ("input_tokens", "output_tokens")])
def test_a_single_token_column_is_reported_as_insufficient(tmp_path: Path, given: str, missing: str) -> None:
    summary = recording(tmp_path, f"t_seconds,{given}\n0,4000\n7,100\n").summary()
    assert f"because column {missing} is missing. Durations are drawn" in summary


def test_k6_requests_begin_one_duration_before_their_timestamp(tmp_path: Path) -> None:
    rows = [("http_reqs", 5, 1), ("http_req_duration", 5, 2000), ("vus", 6, 9), ("http_req_duration", 7, 6500)]
    content = "metric_name,timestamp,metric_value,check\n" + "".join(f"{m},{UNIX + t},{x},\n" for m, t, x in rows)
    trace = recording(tmp_path, content).trace(seed=0)
    assert (list(trace.arrivals_seconds), list(trace.service_seconds)) == ([0, 2.5], [6.5, 2])
    with pytest.raises(TraceError, match="fixed columns"):
        recording(tmp_path, content, Hints(values=Values.COUNT))


def test_locust_history_counts_only_the_total_and_tolerates_skipped_seconds(tmp_path: Path) -> None:
    """The last row follows a reset of the statistics, and `Requests/s` lags throughout."""
    rows = [(0, "Aggregated", 0), (1, "/run", 1), (1, "Aggregated", 3), (3, "Aggregated", 13), (4, "Aggregated", 2)]
    content = "Timestamp,User Count,Type,Name,Requests/s,50%,Total Request Count\n"
    content += "".join(f"{UNIX + t},10,,{name},0.5,N/A,{total}\n" for t, name, total in rows)
    assert list(recording(tmp_path, content).rates[0].values) == [3, 5, 5, 2]


def test_the_output_of_promtool_is_read(tmp_path: Path) -> None:
    content = json.dumps([{"metric": {}, "values": [[UNIX, "4"], [UNIX + 60, "3"]]}])
    assert per_second(recording(tmp_path, content)) == [4, 3]


def test_the_error_of_a_prometheus_query_is_quoted(tmp_path: Path) -> None:
    content = json.dumps({"status": "error", "errorType": "bad_data", "error": "exceeded maximum resolution"})
    with pytest.raises(TraceError, match="exceeded maximum resolution"):
        recording(tmp_path, content)


NAMES = ["t_seconds", "time", "rps", "requests", "x_total", "x", "", "duration_ms", "sess", "llm_s", "block_ranges"]
CELLS = ["0", "1", "60", "-1", "", "nan", "1e400", "1,5", "1,200", ".", "2 req/s", "1 K", str(UNIX), "2026-01-01", '"']


@given(st.lists(st.sampled_from(NAMES), min_size=1, max_size=3), st.data())
def test_any_table_is_read_or_refused_with_a_message(
    tmp_path_factory: pytest.TempPathFactory, header: list[str], data: st.DataObject
) -> None:
    rows = data.draw(st.lists(st.lists(st.sampled_from(CELLS), min_size=len(header), max_size=len(header)), max_size=4))
    hints = Hints(values=data.draw(st.none() | st.sampled_from(Values)))
    try:
        message = recording(tmp_path_factory.getbasetemp(), "\n".join(map(";".join, [header, *rows])), hints).summary()
    except TraceError as error:
        message = str(error)
    assert "load.csv" in message
    assert message.endswith(".")


@pytest.mark.parametrize("title", ["Requests", "Load; all pods,,\n,,\n", "Time\nDate,2026-11-03\n", "# time in UTC"])
def test_rows_above_the_header_are_skipped(tmp_path: Path, title: str) -> None:
    found = recording(tmp_path, f"{title}\ntime,rps\n{dated('1', '2')}")
    assert per_second(found) == [1, 2]
    assert f"The header is in row {title.count(chr(10)) + 2}." in found.summary()


@pytest.mark.parametrize(
    ("name", "times"),
    [
        ("time", [46085 + minute / 1440 for minute in range(1440)]),
        ("t_seconds", [46085.41666667, 46085.41736111]),
        ("date", range(46085, 46092)),
        ("time", [hour / 24 for hour in range(24)]),
    ],
)
@pytest.mark.parametrize("load", ["rps", "latency_ms"])
def test_serial_dates_of_a_spreadsheet_are_refused(tmp_path: Path, name: str, times: list[float], load: str) -> None:
    with pytest.raises(TraceError, match=r"spreadsheet's serial .*yyyy-mm-dd"):
        recording(tmp_path, f"{name},{load}\n" + "".join(f"{each},50\n" for each in times))


@pytest.mark.parametrize("times", [["1.77262E+12"], ["2026-03-04 10:00", "2026-03-04 10:01"]])
def test_requests_whose_times_a_spreadsheet_has_rounded_are_refused(tmp_path: Path, times: list[str]) -> None:
    with pytest.raises(TraceError, match=r"looks rounded.*with their seconds"):
        recording(tmp_path, "time,latency_ms\n" + "".join(f"{each},50\n" * 20 for each in times))


@pytest.mark.parametrize("times", [[UNIX, UNIX + 1], [0, 60]], ids=["access log", "batches"])
def test_requests_may_share_a_second_or_an_offset(tmp_path: Path, times: list[int]) -> None:
    found = recording(tmp_path, "time,latency_ms\n" + "".join(f"{each},50\n" * 20 for each in times))
    assert len(found.requests) == 40


def test_seconds_in_the_range_of_serial_dates_are_read(tmp_path: Path) -> None:
    assert per_second(recording(tmp_path, "t_seconds,rps\n46080,1\n46140,2\n")) == [1, 2]
