"""Native settings files: single values change, the rest is preserved, and errors name their line."""

from __future__ import annotations

import json
import tomllib

import pytest

from agentscaler.frameworks.adapter import Format, Value
from agentscaler.frameworks.files import BrokenFile, line_of, read

ENV = """\
# the provider
export API_KEY='a # b' # secret
WORKERS=4 # threads
TEXT="two
lines"
EMPTY=
"""
TOML = """\
# mine
title = "x" # a title

[runner] # of events
worker_pool_size = 50 # pods are small
names = ["a", "b"]

[llm]
azure = { max_connections = 5, other = 1 }
"""
JSON = """\
{
  // comment, with "quotes"
  "Performance": { "maxConcurrentAgents": 100, /* more */ "Url": "http://x//y", },
  "Logging:Level": "Debug",
}
"""


def changed(form: Format, text: str, path: str, value: Value) -> str:
    document = read(form, text)
    document.set(tuple(path.split("/")), value)
    return document.text()


def test_an_env_file_keeps_comments_quotes_and_order() -> None:
    assert changed(Format.ENV, ENV, "WORKERS", 12) == ENV.replace("WORKERS=4", "WORKERS=12")


def test_new_variable_is_appended_on_its_own_line() -> None:
    assert changed(Format.ENV, "A=1", "B", 2) == "A=1\nB=2\n"
    assert changed(Format.ENV, "", "B", 2) == "B=2\n"


def test_values_of_an_env_file_are_read_as_dotenv_reads_them() -> None:
    document = read(Format.ENV, ENV)
    values = {key: document.get((key,)) for key in ("API_KEY", "WORKERS", "TEXT", "EMPTY", "NONE")}
    assert values == {"API_KEY": "a # b", "WORKERS": "4", "TEXT": "two\nlines", "EMPTY": "", "NONE": None}


def test_duplicate_variable_is_changed_in_both_places() -> None:
    assert changed(Format.ENV, "A=1\nB=x\nA=2\n", "A", 7) == "A=7\nB=x\nA=7\n"


def test_variable_names_are_case_insensitive() -> None:
    """This matches pydantic-settings and envy, which rejects two spellings of one name."""
    assert changed(Format.ENV, "Workers=1\nworkers=2\n", "WORKERS", 7) == "Workers=7\nworkers=7\n"
    assert read(Format.ENV, "workers=2\n").get(("WORKERS",)) == "2"


def test_crlf_line_endings_are_preserved() -> None:
    assert changed(Format.ENV, "A=1\r\nB=2\r\n", "A", 7) == "A=7\r\nB=2\r\n"


@pytest.mark.parametrize(
    ("text", "line"), [("A=1\nno assignment\n", 2), ("A=1\n\nB='open\nC=2\n", 3), ('A="x" y\n', 1), ("1A=2", 1)]
)
def test_a_broken_env_file_is_refused_with_its_line(text: str, line: int) -> None:
    with pytest.raises(BrokenFile) as broken:
        read(Format.ENV, text)
    assert broken.value.line == line


def test_a_toml_file_keeps_comments_and_order() -> None:
    assert changed(Format.TOML, TOML, "runner/worker_pool_size", 8) == TOML.replace("= 50 #", "= 8 #")
    inline = changed(Format.TOML, TOML, "llm/azure/max_connections", 9)
    assert inline == TOML.replace("max_connections = 5", "max_connections = 9")


def test_missing_toml_tables_are_created() -> None:
    text = changed(Format.TOML, TOML, "memory/state_cache_ttl", "90s")
    assert tomllib.loads(text) == tomllib.loads(TOML) | {"memory": {"state_cache_ttl": "90s"}}
    assert text.startswith(TOML)


@pytest.mark.parametrize(("text", "line"), [("a = 1\nb = \n", 2), ("[x]\n[x\n", 2), ("a = 1\na = 2\n", None)])
def test_a_broken_toml_file_is_refused(text: str, line: int | None) -> None:
    with pytest.raises(BrokenFile) as broken:
        read(Format.TOML, text)
    if line is not None:
        assert broken.value.line == line


def test_a_json_file_is_read_as_dotnet_reads_it() -> None:
    document = read(Format.JSON, JSON)
    assert document.get(("Performance", "MaxConcurrentAgents")) == 100
    assert document.get(("Logging", "Level")) == "Debug"
    assert document.get(("Performance", "Url")) == "http://x//y"


def test_json_file_keeps_its_values_and_key_case() -> None:
    text = changed(Format.JSON, JSON, "Performance/MaxConcurrentAgents", 7)
    assert json.loads(text) == {
        "Performance": {"maxConcurrentAgents": 7, "Url": "http://x//y"},
        "Logging:Level": "Debug",
    }
    flat = json.loads(changed(Format.JSON, JSON, "Logging/Level", "Info"))
    assert flat["Logging:Level"] == "Info"
    assert "Logging" not in flat


def test_missing_json_sections_are_created_in_existing_ones() -> None:
    text = changed(Format.JSON, JSON, "performance/CacheExpirationMinutes", 3)
    assert json.loads(text)["Performance"]["CacheExpirationMinutes"] == 3


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ('{\n "a": 1\n "b": 2}', 3),
        ("[]", 1),
        ('{"a": 1, "A": 2}', None),
        ('{"a": {"b": 1}, "A:B": 2}', None),
        ('{"a": NaN}', None),
        ('{"a": 1e999}', None),
        ('{"a": 1' + 5000 * "0" + "}", None),
        ('{"a": 1}\n/*/ open', 2),
        ('{"a":' * 65 + "1" + "}" * 65, None),
    ],
)
def test_a_broken_json_file_is_refused(text: str, line: int | None) -> None:
    with pytest.raises(BrokenFile) as broken:
        read(Format.JSON, text)
    assert broken.value.line == line


@pytest.mark.parametrize("depth", [100_000])
def test_a_json_file_that_is_nested_too_deeply_is_refused(depth: int) -> None:
    with pytest.raises(BrokenFile):
        read(Format.JSON, '{"a":' * depth)


@pytest.mark.parametrize(
    ("form", "text", "path"),
    [
        (Format.TOML, "runner = 5\n", "runner/worker_pool_size"),
        (Format.TOML, "[runner.worker_pool_size]\nx = 1\n", "runner/worker_pool_size"),
        (Format.JSON, '{"Performance": 5}', "Performance/MaxConcurrentAgents"),
        (Format.JSON, '{"Performance": {"MaxConcurrentAgents": {}}}', "Performance/MaxConcurrentAgents"),
    ],
)
def test_non_scalar_value_is_rejected(form: Format, text: str, path: str) -> None:
    with pytest.raises(BrokenFile):
        read(form, text).get(tuple(path.split("/")))


def test_byte_order_mark_is_ignored() -> None:
    assert read(Format.ENV, "\ufeffA=1\n").get(("A",)) == "1"
    assert read(Format.TOML, "\ufeffa = 1\n").get(("a",)) == 1
    assert read(Format.JSON, '\ufeff{"a": 1}').get(("a",)) == 1


@pytest.mark.parametrize(
    ("form", "text"),
    [
        (Format.ENV, "A=b" + " \t" * 30_000 + "c\n"),
        (Format.JSON, '{"a": "' + '\\"' * 30_000),
        (Format.JSON, "{}" + "/* " * 20_000),
    ],
)
def test_parsing_takes_linear_time(form: Format, text: str) -> None:
    """These inputs cause quadratic backtracking in a naive parser, which would block the operator for minutes."""
    try:
        assert read(form, text).text() == text
    except BrokenFile as broken:
        assert form is Format.JSON, broken  # noqa: PT017


def test_a_file_that_is_too_large_is_refused() -> None:
    for form in Format:
        with pytest.raises(BrokenFile, match="larger than 64 KiB"):
            read(form, "#" * 2**16 + "#")


def test_lone_surrogate_is_escaped() -> None:
    """The API server would replace it, so the stored file would differ and be rewritten in every pass."""
    text = changed(Format.JSON, r'{"x": "\ud800", "y": "ü"}', "z", 1)
    assert json.loads(text) == {"x": "\ud800", "y": "ü", "z": 1}
    assert text.encode()
    assert "ü" in changed(Format.JSON, '{"y": "ü"}', "z", 1)


def test_the_line_of_a_path_is_found() -> None:
    assert line_of(TOML, ("runner", "worker_pool_size")) == 5
    assert line_of(JSON, ("Performance", "MaxConcurrentAgents")) == 3
    assert line_of(ENV, ("WORKERS",)) == 3
