"""Serialization of settings to `tuning.json` and to the status."""

from __future__ import annotations

import json
from dataclasses import fields, replace

import jsonschema
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api import status as api
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.stored import settings_file
from tests.support import ROOT

SCHEMA = json.loads((ROOT / "docs/tuning.schema.json").read_text())
MEBIBYTE = 2**20


def optional(low: int, high: int) -> st.SearchStrategy[int | None]:
    return st.none() | st.integers(low, high)


SETTINGS = st.builds(
    Settings,
    replicas=st.just(0),
    workers=optional(1, 10_000),
    cache=st.builds(Cache, optional(0, 2**40), optional(1, 604_800)),
    breaker=st.builds(
        Breaker, optional(1, 100), optional(1, 3600), optional(1, 3600), optional(1, 10_000), optional(1, 1000)
    ),
)
GENERATIONS = st.integers(1, 2**53 - 1)


@given(SETTINGS, GENERATIONS)
def test_file_follows_the_contract_and_round_trips(settings: Settings, generation: int) -> None:
    file = settings_file.text(settings, generation)
    jsonschema.validate(json.loads(file), SCHEMA)
    assert settings_file.settings_of(file) == settings


@given(SETTINGS, GENERATIONS)
def test_status_stores_the_settings_exactly(settings: Settings, generation: int) -> None:
    assert settings_file.from_status(settings_file.to_status(settings, generation)) == (settings, generation)


def test_every_setting_is_in_the_contract_and_the_status() -> None:
    whole = Settings(1, 1, Cache(*[1] * len(fields(Cache))), Breaker(*[1] * len(fields(Breaker))), calls=1)
    jsonschema.validate(json.loads(settings_file.text(whole, 1)), SCHEMA)
    api.Settings.model_validate(settings_file.to_status(whole, 1))
    assert settings_file.settings_of(settings_file.text(whole, 1)) == replace(whole, replicas=0), (
        "give each field a row in api/setting_values.py"
    )


@given(SETTINGS, GENERATIONS, st.builds(settings_file.Hints, optional(1, 86_400), optional(1, 10_000)))
def test_hints_follow_the_contract_and_are_not_settings(
    settings: Settings, generation: int, hints: settings_file.Hints
) -> None:
    plain = settings_file.text(settings, generation)
    file = settings_file.with_hints(plain, hints)
    jsonschema.validate(json.loads(file), SCHEMA)
    assert settings_file.hints_of(file) == hints
    assert settings_file.settings_of(file) == settings
    assert settings_file.without_hints(file) == plain


def test_file_is_the_compact_form_of_the_contract_example() -> None:
    settings = Settings(9, 12, Cache(256 * MEBIBYTE, 900), Breaker(50, 30, 60, 10, 2))
    assert settings_file.text(settings, 7) == (
        '{"generation":7,"workers":{"maxConcurrent":12},"cache":{"maxBytes":268435456,"ttlSeconds":900},'
        '"circuitBreaker":{"failureRateThresholdPercent":50,"waitDurationInOpenStateSeconds":30,'
        '"slidingWindowSeconds":60,"minimumNumberOfCalls":10,"permittedCallsInHalfOpenState":2}}'
    )
    assert settings_file.text(Settings(9), 1) == '{"generation":1}'


def test_calls_per_pod_round_trip_and_appear_in_the_status() -> None:
    settings = Settings(0, 4, calls=7)
    file = settings_file.text(settings, 2)
    assert file == '{"generation":2,"workers":{"maxConcurrent":4},"providers":{"maxConcurrentCalls":7}}'
    assert settings_file.settings_of(file) == settings
    assert settings_file.from_status(settings_file.to_status(settings, 2)) == (settings, 2)


@pytest.mark.parametrize(
    "file",
    [
        "",
        "{",
        "[]",
        "null",
        '{"workers":{"maxConcurrent":3}}',
        '{"generation": 1}',
        '{"generation":1,"extra":1}',
        '{"generation":1,"workers":null}',
        '{"generation":1,"workers":{"maxConcurrent":"3"},"cache":[]}',
    ],
)
def test_text_not_written_by_the_operator_is_rejected(file: str) -> None:
    assert settings_file.settings_of(file) is None


def settings(workers: int | None, cache: int | None) -> Settings:
    return Settings(1, workers, Cache(cache, 600))


@pytest.mark.parametrize(
    ("live", "wanted", "first"),
    [
        (settings(4, 100), settings(8, 100), settings(8, 100)),
        (settings(4, 100), settings(8, 50), settings(4, 50)),
        (settings(8, 50), settings(4, 100), settings(4, 50)),
        (settings(8, 100), settings(4, 50), settings(4, 50)),
        (settings(None, 100), settings(8, 50), settings(8, 50)),
    ],
)
def test_reductions_are_delivered_before_increases(live: Settings, wanted: Settings, first: Settings) -> None:
    assert settings_file.frees_first(live, wanted) == first


@given(st.integers(1, 64), st.integers(0, 2**30), st.integers(1, 64), st.integers(0, 2**30))
def test_two_steps_reach_the_target_without_exceeding_either_end(a: int, b: int, c: int, d: int) -> None:
    live, wanted = settings(a, b), settings(c, d)
    first = settings_file.frees_first(live, wanted)
    assert settings_file.frees_first(first, wanted) == wanted
    assert first.workers is not None
    assert first.cache.max_bytes is not None
    assert first == wanted or (first.workers <= min(a, c) and first.cache.max_bytes <= min(b, d))


def test_empty_settings_are_detected() -> None:
    assert not settings_file.has_any(Settings(3))
    assert settings_file.has_any(replace(Settings(3), breaker=Breaker(wait_duration_in_open_state_seconds=5)))
