"""Exact parsing and formatting of sizes, tolerances and percentages."""

from __future__ import annotations

from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.quantity import (
    SIZE_PATTERN,
    format_size,
    parse_quantity,
    parse_size,
    parse_tolerance,
    percent_to_ratio,
)


@pytest.mark.parametrize(
    ("text", "size_bytes"),
    [
        ("0", 0),
        (0, 0),
        (1024, 1024),
        ("64Mi", 67_108_864),
        ("1Gi", 1_073_741_824),
        ("1.5Gi", 1_610_612_736),
        ("1G", 1_000_000_000),
        ("1k", 1000),
        ("1Ki", 1024),
        ("1Ti", 1_099_511_627_776),
        ("2T", 2_000_000_000_000),
        ("0.5", 1),
        ("0.0001Ki", 1),
    ],
)
def test_a_size_is_read_as_kubernetes_reads_it(text: int | str, size_bytes: int) -> None:
    assert parse_size(text) == size_bytes


@pytest.mark.parametrize("text", ["", "Mi", "64MB", "-1", "1e3", "100m", "1 Mi", "64mi", "\u0661Mi", True, None])
def test_invalid_size_error_shows_the_correct_form(text: str) -> None:
    with pytest.raises(ValueError, match=r"write it as 256Mi, 1G or plain bytes"):
        parse_size(text)


@pytest.mark.parametrize(("text", "amount"), [("1e9", 10**9), (1e9, 10**9), ("500m", 0.5), ("1Ei", 2**60)])
def test_a_quantity_has_the_whole_grammar_of_kubernetes(text: object, amount: float) -> None:
    assert parse_quantity(text) == amount


@pytest.mark.parametrize("text", ["", "64MB", "NaN", "sNaNMi", "Infinity", "1e999999", "1e999999Ei", True, None])
def test_an_invalid_quantity_raises_only_value_error(text: object) -> None:
    with pytest.raises(ValueError, match=r"not a quantity|Invalid"):
        parse_quantity(text)


@given(st.from_regex(SIZE_PATTERN, fullmatch=True))
def test_every_size_matching_the_crd_pattern_parses(text: str) -> None:
    assert parse_size(text) >= 0


@given(st.integers(0, 2**41))
def test_size_round_trips(size_bytes: int) -> None:
    assert parse_size(format_size(size_bytes)) == size_bytes


@given(st.integers(1, 1023), st.sampled_from(["Ki", "Mi", "Gi"]))
def test_round_size_uses_a_suffix(number: int, suffix: str) -> None:
    assert format_size(parse_size(f"{number}{suffix}")) == f"{number}{suffix}"


@pytest.mark.parametrize("text", ["0", "1", "1T", "1Ti", "1G", "976562501Ki", "123456789", "1000Ki"])
def test_size_is_formatted_compactly(text: str) -> None:
    assert format_size(parse_size(text)) == text


@pytest.mark.parametrize(
    ("text", "ratio"), [("0.05", 0.05), ("50m", 0.05), (0, 0.0), (1, 1.0), ("2.5m", 0.0025), ("0", 0.0)]
)
def test_a_tolerance_is_read_as_the_hpa_reads_it(text: int | str, ratio: float) -> None:
    assert parse_tolerance(text) == ratio


@pytest.mark.parametrize("text", ["", "5%", "m", "-1", ".5", "1k"])
def test_invalid_tolerance_error_shows_the_correct_form(text: str) -> None:
    with pytest.raises(ValueError, match=r"write it as 0\.05 or 50m"):
        parse_tolerance(text)


@given(st.integers(1, 99_999))
def test_a_percentage_becomes_the_nearest_ratio(thousandths: int) -> None:
    exact = Fraction(thousandths, 100_000)
    assert percent_to_ratio(f"{thousandths // 1000}.{thousandths % 1000:03}") == float(exact)
