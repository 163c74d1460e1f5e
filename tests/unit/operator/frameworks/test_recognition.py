"""Which exporter, which method and which gauge the operator chooses for the series of a service's pods."""

from __future__ import annotations

import pytest

from agentscaler.catalog.exporters import SHAPE
from agentscaler.catalog.inventory import Inventory, Labels, Timings
from agentscaler.frameworks.recognition import Known, RunMethod, recognize

TIMER, TOTAL = "http_request_duration_seconds", "http_requests_total"
TARGET_SECONDS = 30.0
VALUES = {"method": "POST", "status": "200", "code": "200", "status_code": "200", "http_response_code": "200"}
QUICK = Timings(1000, 50, 0)


def series_of(metrics: dict[str, str]) -> dict[str, tuple[Labels, ...]]:
    """Return one series of each metric, given the names of its labels."""
    return {
        name: ({label: VALUES.get(label, "/chat") for label in labels.split()},) for name, labels in metrics.items()
    }


def lasting(seconds: float, count: int = 100) -> Timings:
    return Timings(count, count * seconds, count)


@pytest.mark.parametrize(
    ("metrics", "counted"),
    [
        ({TIMER: "method route status", TOTAL: "method route status"}, TIMER),
        ({TIMER: "method endpoint", TOTAL: "method endpoint status"}, TOTAL),
        ({TIMER: "method handler", TOTAL: "method handler status"}, TOTAL),
        ({TIMER: "method route status_code"}, TIMER),
        ({"starlette_request_duration_seconds": "method path status_code"}, "starlette_request_duration_seconds"),
        ({"bento_request_duration_seconds": "endpoint http_response_code"}, "bento_request_duration_seconds"),
    ],
)
def test_a_histogram_with_a_status_is_recognized_and_gets_advice_for_no_particular_library(
    metrics: dict[str, str], counted: str
) -> None:
    found = recognize(Inventory(series_of(metrics), dict.fromkeys(metrics, 10.0)), TARGET_SECONDS)
    assert (found.exporter.name, found.inputs["requests"].metric, found.has_runs) == (SHAPE, counted, True)
    buckets, blind_spot = (text for _, text in found.warnings)
    assert buckets.endswith("Give that histogram the buckets 1, 3, 7.5, 15, 30, 60, 120.")
    assert "its client abandons" in blind_spot


@pytest.mark.parametrize(
    "series",
    [
        series_of({"http_client_request_duration_seconds": "method status_code"}),
        series_of({"myapp_outgoing_request_duration_seconds": "method code"}),
        series_of({"myapp_llm_request_duration_seconds": "status"}),
        series_of({"myapp_request_duration_seconds": "provider status"}),
        series_of({"myapp_request_duration_seconds": "method"}),
        {"myapp_request_duration_seconds": ({"status": "success"},)},
    ],
)
def test_a_histogram_of_calls_or_without_status_codes_is_not_taken_for_the_requests(series: dict) -> None:
    assert recognize(Inventory(series), TARGET_SECONDS) is None


def test_a_sidecar_goes_before_an_unknown_prefix() -> None:
    istio = {"istio_requests_total": "response_code", "istio_request_duration_milliseconds": "response_code"}
    series = series_of({"billing_request_duration_seconds": "method code", **istio})
    assert recognize(Inventory(series), TARGET_SECONDS).exporter.name == "istio"


def test_the_name_of_the_scraped_port_is_not_taken_for_a_path() -> None:
    found = recognize(Inventory({TIMER: ({"code": "200", "endpoint": "metrics"},)}), None)
    assert (found.inputs["requests"].matchers, found.has_runs) == (None, True)


def test_a_status_in_words_gets_a_warning_and_does_not_hide_the_latency() -> None:
    found = recognize(Inventory({TIMER: ({"method": "POST", "status": "error"},)}), None)
    assert "has no status code in its label status" in dict(found.warnings)["failedRequests"]
    assert "status" not in found.inputs["latency"].matchers


JOBS = "generation_jobs_in_flight"
LIBRECHAT = series_of({TIMER: "method path status", "http_requests_in_flight": "method path", JOBS: ""})


@pytest.mark.parametrize("target_seconds", [None, TARGET_SECONDS])
@pytest.mark.parametrize(("stream_methods", "has_runs"), [((), False), (("POST",), True), (("GET",), True)])
def test_the_load_of_librechat_is_its_jobs_and_only_its_streams_are_runs(
    target_seconds: float | None, stream_methods: tuple[str, ...], has_runs: bool
) -> None:
    streams = tuple({"method": method, "status": "200"} for method in stream_methods)
    series = LIBRECHAT | ({"sse_stream_duration_seconds": streams} if streams else {})
    found = recognize(Inventory(series, lowest_values={JOBS: 7}), target_seconds)
    assert (found.exporter.name, found.inputs["inFlight"].metric, found.has_runs) == ("librechat", JOBS, has_runs)


def test_litellm_is_recognized_before_its_first_request_and_its_gauge_is_read() -> None:
    found = recognize(Inventory(series_of({"litellm_in_flight_requests": ""})), TARGET_SECONDS)
    assert (found.exporter.name, found.has_runs) == ("litellm", False)
    assert (found.inputs["inFlight"].metric, found.is_provisional) == ("litellm_in_flight_requests", False)


def test_a_client_that_leaves_spring_webflux_is_a_failure() -> None:
    found = recognize(Inventory(series_of({"http_server_requests_seconds": "method status"})), None)
    assert "UNKNOWN" in found.inputs["failedRequests"].matchers["status"].split("|")


@pytest.mark.parametrize(
    ("lowest", "trusted", "is_used"), [(0, "", True), (1, "", False), (5, "", False), (5, "in_flight_requests", True)]
)
def test_a_gauge_without_labels_is_used_only_once_it_has_been_0(lowest: float, trusted: str, is_used: bool) -> None:
    series = series_of({TIMER: "code method", "in_flight_requests": ""})
    inventory = Inventory(series, lowest_values={"in_flight_requests": lowest})
    found = recognize(inventory, None, Known(trusted_gauge=trusted))
    assert ("inFlight" in found.inputs) is is_used
    assert ("inFlight" in dict(found.warnings), found.is_provisional) == (not is_used, not is_used)


@pytest.mark.parametrize(
    ("before", "timings", "expected"),
    [
        pytest.param(None, {"GET": lasting(8)}, "Any", id="only GET streams"),
        pytest.param(None, {"GET": lasting(8), "POST": QUICK}, "Any", id="beside quick POSTs"),
        pytest.param(None, {"GET": lasting(8), "POST": Timings(1000, 60, 6)}, "Any", id="of which a few are slow"),
        pytest.param(None, {"GET": Timings(100, 800, 0)}, "Any", id="without buckets"),
        pytest.param(None, {"GET": QUICK, "POST": QUICK}, None, id="only quick requests"),
        pytest.param(None, {"GET": lasting(2, 1), "POST": lasting(2, 1)}, None, id="a cold start"),
        pytest.param(None, {"GET": lasting(20), "post": lasting(8)}, "POST", id="streams beside POST runs"),
        pytest.param(None, {"GET": lasting(55), "POST": QUICK}, None, id="idle streams beside quick POSTs"),
        pytest.param("Any", {"GET": lasting(55)}, "Any", id="an overload"),
        pytest.param("Any", {"GET": lasting(300)}, None, id="the streams turn out to be idle"),
        pytest.param("Any", {"GET": QUICK}, "Any", id="new pods"),
        pytest.param("Any", {"GET": lasting(8), "POST": lasting(8, 20)}, "POST", id="POST gets runs"),
        pytest.param("POST", {"GET": lasting(20)}, "POST", id="a release at night"),
    ],
)
def test_long_requests_of_any_method_are_the_runs_if_post_has_none(
    before: RunMethod | None, timings: dict[str, Timings], expected: RunMethod | None
) -> None:
    inventory = Inventory(series_of({TIMER: "method route status"}), timings={TIMER: timings})
    found = recognize(inventory, TARGET_SECONDS, Known(before))
    assert (found.run_method, found.is_provisional) == (expected, expected != "POST")
    assert found.inputs["duration"].matchers.keys() == {"route" if expected == "Any" else "method"}


def test_the_method_stays_if_the_user_selects_the_runs() -> None:
    inventory = Inventory(series_of({TIMER: "method route status"}), timings={TIMER: {"GET": lasting(8)}})
    found = recognize(inventory, TARGET_SECONDS, Known(has_stated_runs=True))
    assert (found.run_method, found.is_provisional) == (None, False)


@pytest.mark.parametrize(("others", "has_labels"), [(QUICK, False), (lasting(55), True)])
def test_idle_streams_stay_out_of_the_latency_of_fastapi(others: Timings, has_labels: bool) -> None:
    plain = "http_request_duration_highr_seconds"
    series = series_of({TIMER: "method handler", TOTAL: "method handler status", plain: "", f"{plain}_count": ""})
    inventory = Inventory(series, {TIMER: 1, plain: 60}, timings={TIMER: {"POST": lasting(8), "GET": others}})
    assert recognize(inventory, TARGET_SECONDS).inputs["latency"].metric == (TIMER if has_labels else plain)
