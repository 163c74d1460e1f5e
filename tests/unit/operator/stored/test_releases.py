"""What each release has stored opens whole. Each release's own code wrote its samples, with `hack.stored_samples`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

import jsonschema
import pytest

from agentscaler import __version__
from agentscaler.api import crd
from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.api.spec import parse_spec
from agentscaler.policy.resolve import resolve
from agentscaler.stored import settings_file, stored_state
from agentscaler.stored.decision_records import from_json, to_json
from agentscaler_cli.subcommands.inspection import explain, history, replay
from tests.support import DATA, ROOT
from tests.support.cli.output import printed

RELEASES = re.findall(r"(?m)^## \[(\d[^]]*)\]", (ROOT / "CHANGELOG.md").read_text())
each_release = pytest.mark.parametrize("release", RELEASES)

RETIRED = {
    "It only names the format.": "version",
    "It is converted, which a test of this file checks.": (
        "kill_cap worker_cap cache_changed_at manual_heeded experiment served"
    ),
    "It is read from the signals now.": (
        "breaker_tripped rates_since learned.service_seconds learned.service_seen learned.busy_integral "
        "learned.completions"
    ),
    "Only a rule of 0.1.0 that no longer exists read it.": (
        "base_workers undelivered_since relieved_at relieved_bytes throttle_cap throttled_since throttled_at "
        "throttle_cut throttle_futile throttle_rate failure_rate failed_afresh_at breakers_closed successes_at_close "
        "trial rests learned.hold_seconds learned.busy_level learned.busy_level_at learned.present_run_bytes"
    ),
    "No rule read it.": "capacity.doubted_at",
    "Only the two rules that the search replaced read it.": "misses.measured.pods_per_rate peak.full_pod_seconds",
    "Only rules of the search that showed no gain read it.": "search.episode.since_reference",
    "Scrapes that time out now add pods whether or not one has been answered.": "scrape_timeouts.answered_at",
    "A release now shows its runs in its own pods, without a wait for the old ones.": "release.alone_since",
}
"""Why a key of the controller state is no longer kept. A key includes all below it."""
RETIRED_FROM_RECORDS = {
    "It only names the format.": "memory_version",
    "It is derived from the record's inputs, and a replay computes the load again.": "decision.forecast",
}
RETIRED_FROM_STATES_IN_RECORDS = {
    "It held the last minutes for a rule of 0.1.0, and status never had it. Later releases wrote a constant.": (
        "foresight worker_needs action_tokens shrunk_from unexplained kills"
    ),
    "Releases before 0.8.0 wrote a constant or a copy, for programs that read older records.": (
        "measurement capacity.baseline_seconds capacity.usual_seconds capacity.dispersion capacity.doubtful "
        "capacity.verified_at capacity.verified_goodput capacity.unreachable capacity.trial capacity.released "
        "capacity.trial_at capacity.latency_trial_at capacity.latency_pause capacity.retest_at "
        "capacity.retest_interval capacity.retesting capacity.bottleneck capacity.latency_concurrency"
    ),
}


def sample(release: str, name: str) -> Any:
    return json.loads((DATA / "stored" / release / f"{name}.json").read_text())


def leaves(value: Any, path: tuple[str | int, ...] = ()) -> Iterator[tuple[tuple[str | int, ...], Any]]:
    if isinstance(value, dict | list):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(each, (*path, key))
    else:
        yield path, value


def lost(stored: Any, rewritten: Any) -> set[str]:
    """Return the keys whose values are missing or different after they were read and written again."""
    kept = dict(leaves(rewritten))
    paths = (path for path, value in leaves(stored) if (path, value) not in kept.items())
    return {".".join(key for key in path if isinstance(key, str)) for path in paths}


def unexplained(keys: set[str], *reasons: Mapping[str, str]) -> set[str]:
    listed = tuple(f"{key}." for each in reasons for group in each.values() for key in group.split())
    return {key for key in keys if not f"{key}.".startswith(listed)}


def pruned(value: Any, schema: Mapping[str, Any]) -> Any:
    """Return the value without the fields that the API server drops, because the schema lacks them."""
    if isinstance(value, list):
        return [pruned(each, schema["items"]) for each in value]
    if not isinstance(value, dict) or schema.get("x-kubernetes-preserve-unknown-fields"):
        return value
    schemas = {key: schema.get("properties", {}).get(key, schema.get("additionalProperties")) for key in value}
    return {key: pruned(each, schemas[key]) for key, each in value.items() if schemas[key]}


@each_release
def test_the_crd_keeps_and_accepts_the_object(release: str) -> None:
    stored = sample(release, "agentdeployment")
    schema = crd.render()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    for part in ("spec", "status"):
        assert lost(stored[part], pruned(stored[part], schema["properties"][part])) == set()
    jsonschema.Draft4Validator(schema).validate(stored)
    assert resolve(parse_spec(stored["spec"])).policy.replicas.min == 2


@each_release
def test_the_status_keeps_its_settings_and_conditions(release: str) -> None:
    status = sample(release, "agentdeployment")["status"]
    settings, generation = settings_file.from_status(status["settings"])
    assert settings_file.to_status(settings, generation) == status["settings"] | {"replicas": 0}
    assert {each["type"] for each in status["conditions"]} <= set(ConditionType)
    assert {each["reason"] for each in status["conditions"]} <= set(Reason)


@each_release
def test_the_controller_state_opens_whole(release: str) -> None:
    for stored in (sample(release, "state"), sample(release, "agentdeployment")["status"]["memory"]["core"]):
        rewritten = stored_state.encode(stored_state.decode(stored))
        assert unexplained(lost(stored, rewritten), RETIRED) == set(), "Migrate these keys, or list them in RETIRED."


def test_the_worker_caps_and_the_manual_count_of_the_first_release_are_converted() -> None:
    stored = sample("0.1.0", "state")
    state = stored_state.decode(stored | {"manual_replicas": stored["settings"]["replicas"]})
    assert state.pod_limit.max_workers == min(stored["kill_cap"]["workers"], stored["worker_cap"])
    assert state.tuned_at == stored["cache_changed_at"]
    assert state.manual_takes_precedence


def test_a_record_with_an_old_latency_limit_is_replayed_with_it() -> None:
    stored = sample("0.4.0", "record")
    stored["memory"]["latency_limit"] = {"concurrency": 2.0}
    _, _, _, state, _ = from_json(stored).inputs()
    assert state.search.limit == 2.0 / stored["observation"]["signals"]["serviceTime"]["value"]


def test_a_lost_value_is_noticed() -> None:
    stored = sample(RELEASES[0], "state")
    stored["capacity"] |= {"ceiling": "many", "renamed": 1}
    keys = lost(stored, stored_state.encode(stored_state.decode(stored)))
    assert unexplained(keys, RETIRED) == {"capacity.ceiling", "capacity.renamed"}


@pytest.mark.parametrize("release", ["0.5.0", "0.6.0"])
def test_the_search_keeps_the_results_of_the_rules_that_it_replaced(release: str) -> None:
    stored = sample(release, "state")
    search = stored_state.decode(stored).search
    assert search.limit == 1 / stored["experiment"]["pods_per_rate"]
    if served := stored.get("served"):
        assert search.good == served["runs_per_pod"] / served["run_seconds"]


@each_release
def test_the_settings_file_opens_whole(release: str) -> None:
    """The operator restores the settings only from a file that it would write byte for byte."""
    full = (DATA / "stored" / release / "tuning.json").read_text().strip()
    for file in (full, sample(release, "configmap")["data"]["tuning.json"]):
        settings = settings_file.settings_of(file)
        assert settings is not None
        assert settings_file.text(settings, json.loads(file)["generation"], settings_file.hints_of(file)) == file


@each_release
def test_the_decision_record_opens_whole(release: str) -> None:
    stored = sample(release, "record")
    keys = lost(stored, to_json(from_json(stored)))
    of_state = {key for key in keys if key.startswith(("memory.", "decision.memory."))}
    assert unexplained(keys - of_state, RETIRED_FROM_RECORDS) == set()
    in_state = {key.partition("memory.")[2] for key in of_state}
    assert unexplained(in_state, RETIRED, RETIRED_FROM_STATES_IN_RECORDS) == set()


@each_release
def test_the_commands_show_and_replay_the_stored_decision(release: str) -> None:
    body, record = sample(release, "agentdeployment"), sample(release, "record")
    for explanation in (explain.from_status(body, missing="no records"), explain.from_record(body, record)):
        shown = printed(explain.explained(explanation, full=True, now=record["now"]))
        assert shown.startswith("default/one  decided")
    assert "8 in flight, 9 queued" in shown or release == "0.1.0"  # Its records have the load only as signals.
    assert record["decision"]["reason"] in printed(history.wide_table(history.merged(body, (record,)), record["now"]))
    assert replay.replayed(record).record.decision.settings.replicas == record["decision"]["settings"]["replicas"]


@each_release
def test_a_replay_compares_only_the_outcome_of_another_release(release: str) -> None:
    assert replay.replayed(sample(release, "record")).by_another_version == (release != __version__)
