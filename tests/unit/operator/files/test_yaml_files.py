"""YAML files in any common encoding are read as kubectl reads them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from agentscaler.files.text_files import read_lines
from agentscaler.files.yaml_files import documents, dumped
from agentscaler.operator_settings import load
from agentscaler_cli.subcommands.inspection.replay import parse
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.manifest import policy_of, read_manifest
from tests.support.api.corpus import owned

MANIFEST = """\
apiVersion: agentscaler.dev/v1alpha1
kind: AgentDeployment
metadata: {name: support-bot}
spec:
  template: {spec: {containers: [{name: agent, image: "registry.example/support-bot:2.3"}]}}
  tuning:
    replicas: {min: 2, schedules: [{name: office, start: 08:30, end: 18:00, min: 4}]}
"""


@pytest.mark.parametrize(
    ("written", "meant"),
    [  # the expected values are those of sigs.k8s.io/yaml
        ("010", 8),
        ("0o17", 15),
        ("0x1F", 31),
        ("-0b11", -3),
        ("08", 8),
        ("1_000", 1000),
        ("1e3", 1000),
        ("3.0", 3),
        (".5", 0.5),
        ("08:30", "08:30"),
        ("2026-01-31", "2026-01-31"),
        ("2026-01-31T10:00:00Z", "2026-01-31T10:00:00Z"),
        ("Off", False),
        ("y", True),
        ("N", False),
        ("=", "="),
        ("~", None),
        ("", None),
        ("'off'", "off"),
        ("0.5Gi", "0.5Gi"),
    ],
)
def test_scalars_are_parsed_as_by_kubectl(written: str, meant: object) -> None:
    (document,) = documents(f"a: {written}\n")
    assert document == {"a": meant}
    assert type(document["a"]) is type(meant)


def test_keys_are_text() -> None:
    assert documents("on: 1\n5: 2\na: {<<: {b: 3}}\n") == [{"true": 1, "5": 2, "a": {"b": 3}}]


def as_list(text: str) -> str:
    items = "".join(f"  {line}\n" for line in text.splitlines()).replace("  apiVersion", "- apiVersion", 1)
    return f"apiVersion: v1\nkind: List\nitems:\n{items}"


@pytest.mark.parametrize(
    "content",
    [
        MANIFEST.encode(),
        MANIFEST.replace("\n", "\r\n").encode("utf-8-sig"),
        MANIFEST.encode("utf-16"),
        b"\xfe\xff" + MANIFEST.encode("utf-16-be"),
        as_list(MANIFEST).encode(),
        f"kind: Namespace\n---\n\ufeff{MANIFEST}---\n".encode(),
        json.dumps(documents(MANIFEST)[0], indent="\t").encode(),
        b'{"kind": "Namespace"}\n' + json.dumps(documents(MANIFEST)[0]).encode(),
    ],
    ids=["plain", "windows", "utf-16", "utf-16-be", "list", "several", "json-with-tabs", "json-after-json"],
)
def test_manifest_that_kubectl_accepts_is_read(tmp_path: Path, content: bytes) -> None:
    file = tmp_path / "agent.yaml"
    file.write_bytes(content)
    replicas = policy_of(read_manifest(file)).replicas
    assert replicas.min == 2
    assert [(each.start_minute, each.end_minute) for each in replicas.schedules] == [(510, 1080)]


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (b"kind: AgentDeployment\nname: caf\xe9\n", ["line 2", "UTF-8"]),
        (b"a: 1\nb: [", ["line 2", "not YAML", "expected"]),
        (b"\x00", ["not YAML"]),
        (b"kind: List\nitems:\n", ["expected exactly one AgentDeployment", "none"]),
    ],
)
def test_unreadable_file_error_names_the_position_and_cause(tmp_path: Path, content: bytes, words: list[str]) -> None:
    file = tmp_path / "agent.yaml"
    file.write_bytes(content)
    with pytest.raises(CliError) as caught:
        read_manifest(file)
    assert all(word in str(caught.value) for word in words), caught.value


def test_records_that_powershell_saved_are_read(tmp_path: Path) -> None:
    record: dict[str, Any] = {"decision": {}, "observation": {}}
    file = tmp_path / "records.json"
    file.write_text(json.dumps({"records": [record]}) + "\r\n", encoding="utf-16")
    assert list(parse(read_lines(file), str(file))) == [record]


def test_text_in_the_operators_settings_stays_as_it_is_written(tmp_path: Path) -> None:
    file = tmp_path / "operator.yaml"
    file.write_bytes(
        b"\xef\xbb\xbfnamespaces: [20240115, 0042, off]\r\ntickSeconds: 2\r\nleaderElection: false\r\n"
        b"prometheus:\r\n  1:\r\n    url: http://a:1\r\n    headers: {X-Scope-OrgID: 0042}\r\n"
        b"    matchers: {cluster: 1e3}\r\n    timeoutSeconds: 3\r\n"
    )
    settings = load(file, {}, {})
    assert settings.namespaces == ("20240115", "0042", "off")
    assert (settings.tick_seconds, settings.leader_election) == (2.0, False)
    server = settings.prometheus["1"]
    assert (server.headers, server.matchers) == ((("X-Scope-OrgID", "0042"),), (("cluster", "1e3"),))
    assert server.timeout_seconds == 3.0


def test_a_mode_that_yaml_reads_as_a_boolean_is_off() -> None:
    (body,) = documents(f"spec: {json.dumps(owned())}\n")
    body["spec"]["tuning"] = documents("{replicas: {mode: Off}, workers: {mode: off}, cache: {mode: Recommend}}")[0]
    policy = policy_of(body)
    assert [policy.replicas.mode, policy.workers.mode, policy.cache.mode] == ["Off", "Off", "Recommend"]


def test_an_anchor_can_be_defined_again() -> None:
    assert documents("a: &x 1\nb: *x\nc: &x 2\nd: *x") == [{"a": 1, "b": 1, "c": 2, "d": 2}]


@pytest.mark.parametrize("value", ['!!int ""', "!!int many", '!!float ""'])
def test_a_value_that_does_not_fit_its_tag_is_a_syntax_error(value: str) -> None:
    with pytest.raises(yaml.YAMLError, match="remove the tag"):
        documents(f"a: {value}")


@pytest.mark.parametrize(
    ("clean", "untidy", "cause"),
    [
        ("  tuning:", "\ttuning:", "line 6: .*tab"),
        ("    replicas", "  \treplicas", "line 7: .*tab"),
        ("kind: ", "kind:\u00a0", "line 2: .*no-break space"),
        ("  tuning:", "\u00a0\u00a0tuning:", "line 6: .*no-break space"),
        ("{name: support", "{name:\u00a0support", "line 3: .*no-break space"),
        ("{min: 2,", "{min: 2\u00a0,", "line 7: .*no-break space"),
        ("    replicas: {min", "    replicas:\u00a0{min", "line 7: .*no-break space"),
    ],
)
def test_an_invisible_character_is_named(tmp_path: Path, clean: str, untidy: str, cause: str) -> None:
    (file := tmp_path / "agent.yaml").write_text(MANIFEST.replace(clean, untidy))
    with pytest.raises(CliError, match=cause):
        read_manifest(file)


@pytest.mark.parametrize("value", ["Prix\u00a0net", "Note:\u00a0none", "'\u00a0quoted'"])
def test_a_no_break_space_in_a_text_stays(value: str) -> None:
    assert documents(f"a: {value}") == [{"a": value.strip("'")}]


@pytest.mark.parametrize("value", ["Assistant\u00a0", "Question\u00a0:\u00a0quoi", "Question:\u00a0quoi"])
def test_a_no_break_space_that_helm_has_unquoted_stays_and_is_written_with_quotes(value: str) -> None:
    assert documents(f"- {value}", is_typed=False) == [[value]]
    assert documents(dumped([value])) == [[value]]


def test_a_commit_hash_that_would_overflow_a_float_stays_a_string() -> None:
    assert documents("{a: 12e4567, b: 12e2}") == [{"a": "12e4567", "b": 1200}]


def test_a_directory_is_refused_with_the_remedy(tmp_path: Path) -> None:
    with pytest.raises(CliError, match=r"is a directory: .*helm template"):
        read_manifest(tmp_path)
