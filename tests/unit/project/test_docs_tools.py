"""The documentation check and the assembly of the site's sources."""

from pathlib import Path

import pytest

from hack import docs_check, markdown, site_sources


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in {"mkdocs.yml": "nav:\n  - Home: index.md\n", **files}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("Each knob has a mode.", '"knob" is not a standard term. Use: setting.'),
        ("Somebody scaled it.", '"Somebody" is not a standard term. Use: the user, another controller.'),
        ("See [this](gone.md).", "The link target gone.md does not exist."),
        ("See [this](#gone).", "The link target #gone does not exist."),
        ("Edit `core/gone.py`.", "The file core/gone.py does not exist."),
        ("x" * 121, "The line is longer than 120 characters. Wrap it."),
    ],
)
def test_check_reports_the_line_and_the_problem(tmp_path: Path, line: str, problem: str) -> None:
    write(tmp_path, {"docs/index.md": f"# Title\n{line}\n"})
    assert list(docs_check.problems(tmp_path)) == [f"docs/index.md:2: {problem}"]


def test_check_accepts_retired_terms_as_api_names(tmp_path: Path) -> None:
    write(tmp_path, {"docs/index.md": '# Title\nWe recommend `--door`, the key "knob" and [this](#title).\n'})
    assert list(docs_check.problems(tmp_path)) == []


def test_check_compares_the_pages_with_the_navigation(tmp_path: Path) -> None:
    write(tmp_path, {"docs/new.md": "# New\n"})
    assert list(docs_check.problems(tmp_path)) == [
        "mkdocs.yml: Add new.md to nav.",
        "mkdocs.yml: docs/index.md does not exist. Remove it from nav.",
    ]


def test_check_reports_a_manual_above_its_word_budget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docs_check, "WORD_BUDGET", 3)
    write(tmp_path, {"docs/index.md": "one two three"})
    assert list(docs_check.problems(tmp_path)) == []
    write(tmp_path, {"docs/index.md": "one two three four"})
    (problem,) = docs_check.problems(tmp_path)
    assert "has 4 hand-written words, and its budget is 3" in problem


def test_generated_text_does_not_count_against_the_budget(tmp_path: Path) -> None:
    part = (
        "<!-- Start of the text that `make generate` writes. Do not edit. -->\nx\n<!-- End of the generated text. -->"
    )
    generated = markdown.page("Title", "a source", ["Generated words."])
    write(tmp_path, {"docs/index.md": f"one\n{part}\ntwo\n{part}\nthree", "docs/api.md": generated})
    assert docs_check.hand_written_words(tmp_path) == 3


def test_linked_repository_files_become_pages(tmp_path: Path) -> None:
    files = {
        "docs/index.md": "[a](../examples/a.yaml) [go](../clients/go#use) [all](../examples) [x](https://x.test/a)",
        "examples/a.yaml": "kind: A\n",
        "clients/go/README.md": "[back](../../docs/index.md)",
        "unlinked.md": "",
    }
    write(tmp_path, files)
    output = tmp_path / "build"
    site_sources.assemble(tmp_path, output)
    assert (output / "index.md").read_text() == (
        "[a](repository/examples/a-yaml.md) [go](repository/clients/go/README.md#use) "
        "[all](repository/examples/index.md) [x](https://x.test/a)"
    )
    assert "````yaml\nkind: A\n````" in (output / "repository/examples/a-yaml.md").read_text()
    assert "[a.yaml](a-yaml.md)" in (output / "repository/examples/index.md").read_text()
    assert (output / "repository/clients/go/README.md").read_text() == "[back](../../../index.md)"
    assert not (output / "repository/unlinked.md").exists()
